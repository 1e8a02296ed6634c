import { expect, test } from 'vitest';
import {
  disk,
  fixture,
  fixtureNames,
  inspect,
  least,
  noticesOf,
  refusalsOf,
  withDevices,
} from './domains.js';
import { machineOf } from './spec-of.js';

const address = (bus: number, slot = 0, number = 0): string =>
  `<address type='pci' bus='${bus}' slot='${slot}' function='${number}'/>`;
const port = (index: number, slot: number): string =>
  `<controller type='pci' index='${index}' model='pcie-root-port'>${address(0, slot)}</controller>`;
/** A q35 domain with its interface on the root bus, and without implicit devices. */
const q35 = (devices: string): string =>
  withDevices(`<controller type='usb' model='none'/><memballoon model='none'/>${devices}`)
    .replace('i440fx', 'q35')
    .replace('</interface>', `${address(0, 20)}</interface>`);
const idsOf = (text: string) =>
  inspect(text, { qemu_commandline: true }).vm?.devices.map(({ properties }) => properties['id']);

test.each(fixtureNames('assigned/').filter((name) => !name.includes('.libvirt.')))(
  '%s gets the addresses that libvirt assigns',
  (name) => {
    expect(machineOf(fixture(name))).toEqual(machineOf(fixture(name.replace('.xml', '.libvirt.xml'))));
  },
);

test('an empty root port stays only if the firmware numbers it before an occupied one', () => {
  const text = q35(port(1, 5) + port(2, 4) + port(3, 3) + disk('vda', address(2)));
  expect(idsOf(text)).toEqual(['pci.3', 'pci.2']);
  expect(noticesOf(text)).toContain('unused-controller');
});

test('a root port that <qemu:commandline> uses stays', () => {
  const commandLine =
    "<commandline xmlns='http://libvirt.org/schemas/domain/qemu/1.0'><arg value='-device'/><arg value='i6300esb,bus=pci.1'/></commandline>";
  expect(idsOf(q35(port(1, 3) + port(2, 4)).replace('</domain>', `${commandLine}</domain>`))).toEqual([
    'pci.1',
  ]);
});

test('omitting function 0 does not hide the other functions of its slot', () => {
  const machine = machineOf(
    q35(`<sound model='ich9'>${address(0, 5)}</sound>${disk('vda', address(0, 5, 1))}`),
  );
  expect(machine.devices).toMatchObject([
    { properties: { bus: 'pcie.0', addr: '0x5', multifunction: 'on' } },
  ]);
  expect(machine.disks).toMatchObject([{ properties: { addr: '0x5.0x1' } }]);
});

test('devices beyond the I/O port space use modern virtio, and their ports reserve none', () => {
  const text = q35(
    'abcdefghij'
      .split('')
      .map((letter) => disk(`vd${letter}`))
      .join(''),
  );
  const { disks, devices = [] } = machineOf(text);
  expect(disks.map(({ virtio }) => virtio)).toEqual([...Array<string>(8).fill('legacy'), 'modern', 'modern']);
  expect(
    devices
      .filter(({ properties }) => properties['io-reserve'] === '0')
      .map(({ properties }) => properties['id']),
  ).toEqual(['pci.9', 'pci.10']);
  expect(noticesOf(text)).toEqual(expect.arrayContaining(['legacy-virtio', 'io-ports']));
});

test.each([
  ['virtio', 'legacy'],
  ['virtio-transitional', 'transitional'],
  ['virtio-non-transitional', 'modern'],
])('model %s uses %s virtio', (model, virtio) => {
  expect(machineOf(q35('').replace("type='virtio'", `type='${model}'`)).interfaces).toMatchObject([
    { virtio },
  ]);
});

test('Windows gets the same virtio transports as under libvirt', () => {
  const text = q35(disk('vda')).replace(
    '<os>',
    "<metadata><os id='http://microsoft.com/win/2k22'/></metadata><os>",
  );
  expect(machineOf(text)).toMatchObject({
    interfaces: [{ virtio: 'transitional' }],
    disks: [{ virtio: 'modern' }],
  });
});

test('an omitted device cannot conflict with another device', () => {
  expect(refusalsOf(q35(`<sound model='ich9'>${address(0, 20)}</sound>`))).toEqual([]);
});

test.each([
  [q35(disk('vda', address(0, 20))), 'repeats the PCI address 00:14.0 of line 13'],
  [q35(disk('vda', address(0, 31, 2))), 'that bus offers slots 1 to 30'],
  [q35(port(1, 3) + disk('vda', address(1, 4))), 'that bus offers slots 0 to 0'],
  [q35(port(1, 3) + port(1, 4)), 'repeats the pci controller index 1'],
  [q35(disk('vda', address(0, 32))), 'has slot "32": write a whole number from 0 to 31'],
  [q35("<controller type='pci' model='pcie-switch-downstream-port'/>"), 'has no suitable free PCI slot'],
  [
    withDevices(`<controller type='pci' index='1' model='pci-bridge'>${address(1, 1)}</controller>`),
    "below the controller's index",
  ],
  [withDevices(port(1, 3), least), "has model='pcie-root-port': write 'pci-bridge'"],
])('an impossible layout is refused: %#', (text, expected) => {
  expect(refusalsOf(text)).toEqual([expect.stringContaining(expected)]);
});
