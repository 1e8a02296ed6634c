// Domains of type xen.
import { expect, test } from 'vitest';
import { atImport, hostWithoutQemu } from '../resolve/fixture.js';
import { FILE, fixture, inspect, noticesOf, withDevices } from './domains.js';
import { machineOf, specOf } from './spec-of.js';
import { readDomain } from '../fixtures/read-domain.js';

const converted = fixture('xen/from-native.xml');
const live = fixture('xen/live.xml');
const small = fixture('cases/xen-hvm.xml');
const slot = (addr: string) => ({ properties: { bus: 'pci.0', addr } });
const drive = (target: string, more = '', device = 'disk') =>
  `<disk type='file' device='${device}'><source file='/srv/more.img'/><target ${target}/>${more}</disk>`;

test('a converted xl configuration gets the hardware that xl gives it', () => {
  const spec = specOf(readDomain(converted, FILE));
  expect(spec.xen).toEqual({
    domain: 'kemari-vm1@n1',
    library: '/usr/lib/kemari/libkemari_xen.so',
    xl: '/usr/sbin/xl',
  });
  expect(spec.machine).toMatchObject({
    ...{ accel: 'xen', cpu: 'host', type: 'pc-i440fx-7.2', vcpus: 2, topology: null, on_crash: 'restart' },
    qemu: '/usr/libexec/xen-qemu-system-i386',
    firmware: '/usr/share/seabios/bios-256k.bin',
    xen: { pv_devices: true, tsc_mode: 'native' },
    video: slot('0x3'),
    interfaces: [{ model: 'rtl8139', bridge: 'xenbr0', ...slot('0x4') }],
    disks: [
      { name: 'xvda', bus: 'ide', boot_order: 1, properties: { bus: 'ide.0', unit: '0' } },
      { name: 'hdb', bus: 'ide', format: 'qcow2', properties: { bus: 'ide.0', unit: '1' } },
    ],
    cdroms: [{ medium: null, properties: { bus: 'ide.1', unit: '0', bootindex: '2' } }],
    devices: [{ driver: 'piix3-usb-uhci' }, { driver: 'usb-tablet' }],
  });
  expect(spec.machine).not.toHaveProperty('options');
  expect(noticesOf(converted)).toEqual(['xen-pv-drivers', 'no-password', 'video', 'balloon']);
});

test('a display with a password gets no listener', () => {
  const locked = converted.replace("<graphics type='vnc'", "$& passwd='example'");
  expect([machineOf(converted).vnc === null, machineOf(locked).vnc]).toEqual([false, null]);
  expect(noticesOf(locked)).toEqual(['xen-pv-drivers', 'xen-vnc-password', 'video', 'balloon']);
});

test('a live dump keeps its PV devices, and each lost setting has a notice', () => {
  const machine = machineOf(live);
  expect(machine).toMatchObject({
    ...{ memory_mib: 4096, vcpus: 2, hpet: false, on_crash: 'destroy' },
    interfaces: [
      { model: 'netfront', tap: 'kvm1' },
      { model: 'e1000', port: { vlan: { native: 20 } }, ...slot('0x3') },
    ],
    disks: [
      { name: 'xvde', bus: 'xen', boot_order: null },
      { name: 'xvda', bus: 'ide', boot_order: 1 },
    ],
  });
  for (const device of [machine.interfaces[0], machine.disks[0]])
    expect(device).not.toHaveProperty('properties');
  expect(noticesOf(live)).toEqual([
    ...['xen-pv-drivers', 'balloon', 'xen-setting', 'hotplug', 'xen-setting', 'no-effect', 'xen-cpu'],
    ...['xen-clock', 'lifecycle-action', 'xen-pv-device', 'xen-pv-device', 'xen-channel', 'balloon'],
  ]);
});

test('a kernel with nopv needs no notice about PV drivers', () => {
  const booted = (cmdline: string) =>
    small.replace('</os>', `<kernel>/boot/vmlinuz</kernel><cmdline>${cmdline}</cmdline></os>`);
  expect(noticesOf(booted('quiet nopv'))).toEqual([]);
  expect(inspect(booted('nopvspin')).notices).toMatchObject([
    { text: expect.stringMatching(/nopv/) as string },
  ]);
});

test('a guest with a virtio interface gets PV devices only if it has a disk on the Xen bus', () => {
  const virtio = small.replace("'e1000'", "'virtio'");
  expect(machineOf(virtio).xen?.pv_devices).toBe(false);
  expect(machineOf(withDevices(drive("dev='xvdb'"), virtio)).xen?.pv_devices).toBe(true);
});

test('virtio-scsi, the entropy source and the guest agent get slots after the interfaces', () => {
  const devices = `${drive("dev='sda' bus='scsi'")}<controller type='scsi' model='virtio-scsi'/>
    <rng model='virtio'><backend model='builtin'/></rng>
    <channel type='unix'><target type='virtio' name='org.qemu.guest_agent.0'/></channel>`;
  expect(machineOf(withDevices(devices, small))).toMatchObject({
    devices: [
      { driver: 'virtio-scsi-pci', ...slot('0x4') },
      { driver: 'virtio-serial-pci', ...slot('0x5') },
    ],
    rng: slot('0x6'),
    xen: { pv_devices: false },
    guest_agent: { properties: { bus: 'virtio-serial0.0' } },
  });
});

test('hvmloader is not taken for a kernel', () => {
  const old = small.replace('</os>', '<kernel>/usr/lib/xen/boot/hvmloader</kernel></os>');
  expect(machineOf(old).kernel).toBeNull();
});

test.each([
  "<type arch='x86_64' machine='xenpv'>linux</type>",
  "<type arch='x86_64' machine='xenpv'>xen</type>",
  "<type arch='x86_64' machine='xenpvh'>xenpvh</type>",
])('%s gets one refusal and no changes', async (type) => {
  const text = live.replace(/<type .*/, type).replace('<os>', '<bootloader>pygrub</bootloader><os>');
  expect(await atImport(text.replace(/<uuid.*/, ''), await hostWithoutQemu())).toMatchObject({
    refusals: [{ feature: 'xen-guest-type' }],
    notices: [],
    changes: [],
  });
});

test.each([
  ['xen-uefi', small.replace(/<loader.*/, "<loader readonly='yes' type='pflash'>/ovmf.bin</loader>")],
  ['xen-uefi', small.replace('<os>', "<os firmware='efi'>")],
  ['xen-disk-bus', withDevices(drive("dev='vda' bus='virtio'"), small)],
  ['xen-disk-bus', withDevices(drive("dev='xvde'", '', 'cdrom'), small)],
  ['xen-disk-bus', withDevices(drive("dev='sda'", '', 'cdrom'), small)],
  ['xen-device', withDevices("<watchdog model='i6300esb'/>", small)],
  ['xen-device', withDevices("<tpm><backend type='emulator'/></tpm>", small)],
  ['hostdev', withDevices("<hostdev mode='subsystem' type='pci'/>", small)],
  ['nic-model', small.replace("'e1000'", "'pcnet'")],
  ['interface-setup', small.replace('vif-bridge', 'vif-nat')],
  ['missing-mac', small.replace('52:54:00:6b:00:02', '00:00:00:00:00:00')],
])('%s is the only refusal', (feature, text) => {
  expect(inspect(text).refusals).toMatchObject([{ feature }]);
});

test.each([
  [withDevices(drive("dev='xvda'"), small), 'repeats the drive address'],
  [withDevices(drive("dev='xvda'", '<readonly/>'), small), 'repeats the Xen disk xvda'],
  [small.replace("dev='hda' bus='ide'", "dev='xvde'"), 'is not visible to the firmware'],
  [
    withDevices(`${drive("dev='sda'")}<controller type='scsi' model='virtio-scsi'/>`, converted),
    'is on SCSI',
  ],
  [small.replace('xenfv', 'pc-q35-7.2'), "write machine='xenfv'"],
])('a contradiction is refused: %#', (text, message) => {
  expect(inspect(text).refusals).toMatchObject([{ text: expect.stringContaining(message) as string }]);
});

test("import selects this host's QEMU for Xen, fills in an empty MAC address and changes nothing else", async () => {
  const installed = ['/usr/bin/qemu-system-i386', '/usr/libexec/xen-qemu-system-i386'];
  const host = {
    ...(await hostWithoutQemu()),
    isExecutable: (path: string) => Promise.resolve(installed.includes(path)),
  };
  expect((await atImport(converted, host)).changes).toEqual([]);
  const general = { ...host, isExecutable: (path: string) => Promise.resolve(path === installed[0]) };
  expect((await atImport(converted, general)).changes).toEqual([]);
  for (const emulator of ['/usr/lib/xen/bin/qemu-dm', '/usr/bin/qemu-system-i386']) {
    const text = withDevices(
      `<emulator>${emulator}</emulator>`,
      converted.replace(/00:16:3e[^']*/, '00:00:00:00:00:00'),
    );
    const { vm, changes } = await atImport(text, host);
    expect(vm).toMatchObject({
      emulator: installed[1],
      interfaces: [{ mac: expect.stringMatching(/^52:54/) as string }],
    });
    expect(changes).toHaveLength(2);
  }
});
