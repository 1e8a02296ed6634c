// The engine spec that each fixture gives.
import { expect, test } from 'vitest';
import { fixture, fixtureNames, inspect, noticesOf } from './domains.js';
import { machineOf } from './spec-of.js';

const at = (bus: string, addr = '0x0') => ({ properties: { bus, addr } });
const including = (...items: object[]): unknown =>
  expect.arrayContaining(items.map((item): unknown => expect.objectContaining(item)));
const scsiDisk = (lun: string) => ({
  bus: 'scsi',
  properties: { bus: 'scsi0.0', channel: '0', 'scsi-id': '0', lun, device_id: `drive-scsi0-0-0-${lun}` },
});

const ACCEPTED = {
  'cdrom-seed.xml': {
    cdroms: [{ bus: 'ide', medium: '/srv/kemari/seed.iso', properties: { bus: 'ide.0' } }],
  },
  'cpu-unknown.xml': { cpu: 'Skylake-Sever,svm=off,vmx=off' },
  'disk-scsi.xml': {
    disks: [scsiDisk('0'), scsiDisk('1')],
    devices: [{}, {}, { driver: 'virtio-scsi-pci', virtio: 'legacy', ...at('pci.2') }],
  },
  'emulator-rhel.xml': { qemu: '/usr/libexec/qemu-kvm' },
  'hotplug-headroom.xml': { vcpus: 2, max_vcpus: 16, topology: { sockets: 16 } },
  'import-line-numbers.xml': { video: { memory_mib: 16, ...at('pcie.0', '0x1') }, vnc: null },
  'interface-mtu.xml': { interfaces: [{ mtu: 1500 }] },
  'leftovers.xml': { console_log: '/srv/kemari/vm2.log', cpu: 'qemu64,svm=off,vmx=off' },
  'machine-rhel.xml': { type: 'pc-q35-rhel9.4.0' },
  'machine-unknown.xml': { type: 'pc-q53-7.2' },
  'nic-address-i440fx.xml': { interfaces: [at('pci.0', '0x3')] },
  'nic-address-q35.xml': {
    interfaces: [at('pci.1')],
    devices: [{ properties: { id: 'pci.1', addr: '0x1' } }, {}, {}],
  },
  'nic-e1000e.xml': { interfaces: [{ model: 'e1000e', ...at('pci.1') }] },
  'rtc-catchup.xml': { options: [{ name: 'rtc', properties: { driftfix: 'slew' } }] },
  'spice-listen-none.xml': { video: { memory_mib: 16 }, vnc: null },
  'sysinfo.xml': { options: [{ name: 'smbios', properties: { type: '1', serial: 'vm2-0001' } }] },
  'two-consoles.xml': { disks: [{ bus: 'ide', boot_order: 1, properties: { bus: 'ide.0' } }] },
  'uefi-nvram.xml': { firmware: '/usr/share/OVMF/OVMF_CODE_4M.fd' },
  'watchdog-and-agent.xml': {
    on_watchdog: 'reset',
    devices: including({ driver: 'i6300esb' }, { driver: 'virtio-serial-pci' }),
    guest_agent: {
      socket: '/run/kemari/vm1/guest-agent.sock',
      properties: { bus: 'virtio-serial0.0', nr: '1', name: 'org.qemu.guest_agent.0' },
    },
  },
  'windows.xml': {
    cpu: 'qemu64,svm=off,vmx=off,hv-relaxed=on,hv-time=on',
    options: [{ name: 'rtc', properties: { base: 'localtime' } }],
    disks: [{ virtio: 'modern' }],
  },
};

/** Except for network boot, `kemari import` resolves these. */
const REFUSED = {
  'cpu-host-model.xml': 'host-model',
  'interface-network.xml': 'libvirt-network',
  'machine-alias.xml': 'machine-alias',
  'network-boot.xml': 'network-boot',
  'no-uuid.xml': 'missing-uuid',
};

test('every case has an expected result', () => {
  expect(Object.keys({ ...ACCEPTED, ...REFUSED }).sort()).toEqual(fixtureNames());
});

test.each(Object.entries(ACCEPTED))('%s is accepted', (name, machine) => {
  expect(machineOf(fixture(name))).toMatchObject(machine);
});

test.each(Object.entries(REFUSED))('%s is refused as %s', (name, feature) => {
  expect(inspect(fixture(name))).toMatchObject({ vm: undefined, refusals: [{ feature }] });
});

test('a notice has the line of the original file', () => {
  const notice = inspect(fixture('import-line-numbers.xml')).notices.find(({ text }) =>
    text.includes(' ram='),
  );
  expect(notice).toMatchObject({ line: 32, feature: 'video' });
});

test('a refusal does not hide notices', () => {
  const text = fixture('two-consoles.xml').replace('</devices>', '<tpm/></devices>');
  expect(inspect(text).refusals).toMatchObject([{ feature: 'tpm' }]);
  expect(noticesOf(text)).toEqual(expect.arrayContaining(['extra-console', 'sound']));
});

test('the variable store is read', () => {
  expect(inspect(fixture('uefi-nvram.xml')).vm?.nvram).toEqual({
    path: '/srv/kemari/vm2-vars.fd',
    format: 'raw',
  });
});

test.each(fixtureNames('dumps/'))('%s keeps the addresses of virt-install', (name) => {
  const machine = machineOf(fixture(name));
  expect(machine).toMatchObject({
    interfaces: [{ virtio: 'legacy', ...at('pci.1') }],
    disks: [{ virtio: 'legacy', ...at('pci.4') }],
    rng: at('pci.6'),
    guest_agent: { socket: '/run/kemari/vm1/guest-agent.sock' },
    options: including({ properties: { driver: 'ICH9-LPC', property: 'disable_s3', value: '1' } }),
  });
  expect(machine.devices).toMatchObject([
    ...[1, 2, 3, 4, 5, 6].map((index) => ({ driver: 'pcie-root-port', properties: { id: `pci.${index}` } })),
    { driver: 'qemu-xhci' },
    { driver: 'virtio-serial-pci', properties: { max_ports: '2' } },
    { driver: 'usb-tablet' },
  ]);
});

test('Secure Boot enables SMM and protects the flash', () => {
  expect(machineOf(fixture('uefi-nvram.xml').replace("secure='no'", "secure='yes'")).options).toEqual([
    { name: 'machine', properties: { smm: 'on' } },
    { name: 'global', properties: { driver: 'cfi.pflash01', property: 'secure', value: 'on' } },
  ]);
});

test('less common settings reach the spec', () => {
  const serial = 'b2656630-83b0-4fbd-b740-fc38dc2d09ca';
  expect(machineOf(fixture('devices/q35.xml'))).toMatchObject({
    uuid: '0a4d9c3e-5b1f-4e7a-9c62-3d8e7f10b2a4',
    memory_mib: 245,
    on_crash: 'preserve',
    on_watchdog: 'poweroff',
    interfaces: [{ properties: { 'acpi-index': '7' } }, { model: 'rtl8139' }],
    disks: [
      { serial, properties: { device_id: serial, wwn: '0x5000c50015ea71ac', logical_block_size: '4096' } },
      { properties: { bus: 'sata1.1' } },
    ],
    options: including(
      { properties: { driver: 'ICH9-LPC', property: 'noreboot', value: 'off' } },
      { name: 'action', properties: { reboot: 'shutdown' } },
      { name: 'smbios', properties: { type: '11', value: 'role=db' } },
    ),
  });
});
