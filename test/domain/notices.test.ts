// Settings that Kemari adapts.
import { expect, test } from 'vitest';
import { inLatestVersion, inspect, least, withDevices } from './domains.js';

const inDomain = (xml: string): string => least.replace('<features>', `${xml}<features>`);
const PLAIN_CPU = 'qemu64,svm=off,vmx=off';

test.each([
  ["<sound model='ich9'/>", 'sound', { devices: [] }],
  ["<memballoon model='virtio'><stats period='5'/></memballoon>", 'balloon', { devices: [] }],
  ["<controller type='usb' model='qemu-xhci'/>", 'unused-controller', { devices: [] }],
  ["<controller type='scsi' model='lsilogic'/>", 'unused-controller', { devices: [] }],
  ["<controller type='nvme'/>", 'unused-controller', { devices: [] }],
  ["<controller type='pci' model='pci-expander-bus'/>", 'unused-controller', { devices: [] }],
  ["<controller type='usb' model='vt82c686b-uhci'/>", 'minor-device', { devices: [] }],
  ["<disk device='cdrom'><target dev='sda' bus='usb'/></disk>", 'empty-drive', { cdroms: [] }],
  ["<disk device='cdrom'><target dev='sda' bus='scsi'/></disk>", 'empty-drive', { cdroms: [] }],
  ["<redirdev bus='usb' type='spicevmc'/>", 'usb-redirection', { devices: [] }],
  ["<channel type='spicevmc'><target type='virtio'/></channel>", 'channel', { guest_agent: undefined }],
  ["<video><model type='qxl' vram='65536' vgamem='32768'/></video>", 'video', { video: { memory_mib: 32 } }],
  ["<video><model type='cirrus' vram='9216'/></video>", 'video', { video: { memory_mib: 16 } }],
  ["<video><model type='vga' vram='1000'/></video>", 'video', { video: { memory_mib: 8 } }],
  ["<video><model type='vga' heads='2'/></video>", 'video', { video: { memory_mib: 16 } }],
  ['<video/>', 'video', { video: { memory_mib: 16 } }],
  [
    "<serial type='unix'><source mode='bind' path='/run/s'/></serial>",
    'console-backend',
    { console_log: undefined },
  ],
  ["<watchdog model='i6300esb' action='dump'/>", 'lifecycle-action', { on_watchdog: 'none' }],
  ["<disk device='floppy'><target dev='fda' bus='fdc'/></disk>", 'empty-drive', { disks: [] }],
  [
    "<disk device='cdrom'><source file=''/><target dev='hdd'/><address type='pci' slot='6'/></disk>",
    'address-type',
    { cdroms: [{ medium: undefined, properties: { bus: 'ide.1', unit: '1' } }] },
  ],
])('%s gives the notice %s', (device, feature, vm) => {
  const report = inspect(withDevices(device));
  expect(report).toMatchObject({ refusals: [], vm });
  expect(report.notices).toContainEqual(expect.objectContaining({ line: 18, feature }));
});

test.each([
  ['host-tuning', inDomain('<cputune><quota>1000</quota></cputune>'), {}],
  ['host-tuning', least.replace('<vcpu>', "<vcpu placement='auto' cpuset='1'>"), { vcpus: 1 }],
  ['balloon', inDomain("<currentMemory unit='MiB'>128</currentMemory>"), { memory_mib: 256 }],
  [
    'nested-virtualization',
    inDomain(
      "<cpu><vendor>Intel</vendor><feature policy='require' name='vmx'/><feature policy='require' name='vmx-ept'/></cpu>",
    ),
    { cpu: PLAIN_CPU },
  ],
  [
    'invariant-tsc',
    inDomain("<cpu mode='host-passthrough' migratable='off'><feature name='invtsc'/></cpu>"),
    { cpu: 'host,svm=off,vmx=off' },
  ],
  [
    'async-page-faults',
    inDomain("<cpu><feature policy='require' name='kvm-asyncpf-int'/></cpu>"),
    { cpu: `${PLAIN_CPU},kvm-asyncpf-int=on` },
  ],
  ['host-cpu-detail', inDomain("<cpu><feature policy='optional' name='pcid'/></cpu>"), { cpu: PLAIN_CPU }],
  [
    'hyperv-synic',
    least.replace(
      '<acpi/>',
      "<acpi/><hyperv><spinlocks state='on' retries='8191'/><synic state='on'/></hyperv>",
    ),
    { cpu: `${PLAIN_CPU},hv-spinlocks=0x1fff` },
  ],
  ['no-acpi', least.replace('<acpi/>', ''), { options: [{ name: 'machine', properties: { acpi: 'off' } }] }],
  [
    'suspend',
    inDomain("<pm><suspend-to-disk enabled='yes'/></pm>"),
    { options: [{ properties: { driver: 'PIIX4_PM', property: 'disable_s4' } }] },
  ],
  [
    'lifecycle-action',
    withDevices('<panic/>', inDomain('<on_crash>coredump-restart</on_crash>')),
    { on_crash: 'restart' },
  ],
  [
    'network-bridge',
    least.replace("type='bridge'", "type='network'").replace('<source', "<source network='lan' portid='1'"),
    { interfaces: [{ bridge: 'br0' }] },
  ],
])('notice %s (%#)', (feature, text, vm) => {
  const report = inspect(text);
  expect(report).toMatchObject({ refusals: [], vm });
  expect(report.notices).toContainEqual(expect.objectContaining({ feature }));
});

test.each([
  ["<synic state='on'/><stimer state='on'/>", ',hv-synic=on,hv-stimer=on'],
  [
    "<synic state='on'/><stimer state='on'><direct state='on'/></stimer>",
    ',hv-synic=on,hv-stimer=on,hv-stimer-direct=on',
  ],
  ["<synic state='off'/><stimer state='off'><direct state='on'/></stimer>", ''],
])('%s takes effect only from hardware version 4', (xml, flags) => {
  const text = inLatestVersion(least.replace('<acpi/>', `<acpi/><hyperv>${xml}</hyperv>`));
  const inVersion = (version: number) => inspect(text.replace(/(?<=domain' version=')\d+/, String(version)));
  expect(inVersion(3).vm?.cpu).toBe(PLAIN_CPU);
  expect(inVersion(4).vm?.cpu).toBe(PLAIN_CPU + flags);
  expect(inVersion(4).notices.map(({ feature }) => feature)).not.toContain('hyperv-synic');
});
