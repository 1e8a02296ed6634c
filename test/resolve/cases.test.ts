// What import reports for each file of test/fixtures/domains/cases.
import { expect, test } from 'vitest';
import type { ImportChoices } from '../../src/resolve/resolve-domain.js';
import { rankNotices } from '../../src/domain/support/minor.js';
import { fixture, fixtureNames, inspect } from '../domain/domains.js';
import { atImport, hostWithoutQemu, textOf } from './fixture.js';

const imported = async (name: string, choices: Partial<ImportChoices> = {}) =>
  await atImport(fixture(`cases/${name}.xml`), await hostWithoutQemu(), choices);
const bridges = (...options: string[]) => ({
  bridges: options.map((option) => {
    const [bridge = '', source] = option.split('=').reverse();
    return { source, bridge };
  }),
});

/** The notices that import shows without --verbose, apart from those about the PCI layout and the transport. */
const ACCEPTED = {
  'backing-store': ['backing-store'],
  'boot-network-fallback': ['network-fallback'],
  'clock-offset': [],
  'clock-stray-attribute': ['stray-attribute'],
  'cpu-pinning': [],
  'disk-luks': [],
  'disk-on-drbd': ['drbd'],
  'disk-rbd': [],
  'handwritten-nic-moves': [],
  'nic-offloads': ['nic-queues'],
  nwfilter: ['ip-learning'],
  'ovs-vlan': [],
  'rate-limits': ['io-limit'],
  tpm: [],
  'usb-readonly-disk': [],
  'virtio-console-only': [],
  'vnc-on-address': ['video', 'no-password', 'loopback-only'],
  'vnc-password': ['video'],
};

/** A malformed value has no feature. */
const REFUSED = {
  'arch-arm': ['architecture'],
  'boot-network-only': ['no-boot-device', 'network-boot'],
  'drop-moves-nic': ['filesystem'],
  'two-networks-one-bridge': ['libvirt-network'],
};

test('every case has an expected result', () => {
  const names = [...Object.keys({ ...ACCEPTED, ...REFUSED }), 'xen-hvm'].map((name) => `cases/${name}.xml`);
  expect(names.sort()).toEqual(fixtureNames('cases/'));
});

test.each(Object.entries(ACCEPTED))('%s is accepted with the notices %j', async (name, expected) => {
  const { vm, notices } = await imported(name);
  expect(vm?.interfaces).toMatchObject([{ properties: { bus: 'pci.1', addr: '0x0' } }]);
  const features = rankNotices(notices).visible.flatMap(({ feature }) => feature ?? []);
  expect(features.filter((feature) => feature !== 'legacy-virtio')).toEqual(expected);
});

test.each(Object.entries(REFUSED))('%s is refused as %j', async (name, expected) => {
  expect((await imported(name)).refusals.map(({ feature }) => feature)).toEqual(expected);
});

test('xen-hvm is accepted as a Xen domain', async () => {
  expect(await imported('xen-hvm')).toMatchObject({
    vm: { accel: 'xen', firmware: undefined },
    notices: [{ feature: 'xen-pv-drivers' }],
  });
});

test('the interface stays on its bus when a share is dropped', async () => {
  const { vm } = await imported('drop-moves-nic', { drop: ['filesystem'] });
  expect(vm?.interfaces).toMatchObject([{ properties: { bus: 'pci.2', addr: '0x0' } }]);
  expect(vm?.devices.slice(0, 2)).toMatchObject([
    { properties: { id: 'pci.1' } },
    { properties: { id: 'pci.2' } },
  ]);
});

test('a TPM is kept unless it is dropped', async () => {
  expect((await imported('tpm')).vm?.tpm).toMatchObject({ model: 'tpm-crb' });
  const { vm, changes } = await imported('tpm', { drop: ['tpm'] });
  expect([vm?.name, vm?.tpm]).toEqual([expect.any(String), undefined]);
  expect(textOf(changes)).toContain('removed <tpm> (--drop tpm): the guest loses its TPM');
});

test('each network gets its own --bridge option', async () => {
  const name = 'two-networks-one-bridge';
  const report = await imported(name);
  for (const { notices, refusals } of [report, inspect(fixture(`cases/${name}.xml`))])
    expect(textOf([...notices, ...refusals])).toMatch(/--bridge eth1=NAME[^]*--bridge lan=NAME/);
  expect(report.missingBridges).toEqual(['eth1=NAME1', 'lan=NAME2']);
  expect(await imported(name, bridges('eth1=wan', 'interface2=br0'))).toMatchObject({
    warnings: [],
    vm: { interfaces: [{ bridge: 'wan' }, { bridge: 'br0' }] },
  });
});

test('an option that joins two networks gives a warning', async () => {
  const text = fixture('cases/two-networks-one-bridge.xml');
  const bridged = text.replace("type='network'", "type='bridge'").replace("network='lan'", "bridge='br0'");
  for (const [domain, other] of [
    [text, 'lan'],
    [bridged, 'br0'],
  ] as const) {
    const { vm, warnings } = await atImport(domain, await hostWithoutQemu(), bridges('br0'));
    expect(vm).toBeDefined();
    expect(textOf(warnings)).toContain(`joins the separate networks eth1 and ${other} on bridge br0`);
  }
});

test.each([
  ['ovs-vlan', { bridge: 'ovs0', port: { openvswitch: {}, vlan: { native: 20 } } }],
  ['nwfilter', { port: { filter: { name: 'clean-traffic' } } }],
  ['rate-limits', { port: { outbound: { average_bytes_per_s: 12_500_000 } } }],
  ['nic-offloads', { properties: { csum: 'off', host_tso4: 'off', guest_csum: 'off', guest_tso4: 'off' } }],
])('the interface of %s keeps its settings', async (name, nic) => {
  expect(await imported(name)).toMatchObject({ missingBridges: [], vm: { interfaces: [nic] } });
});

test('a guest that boots only from the network is still refused after the drop', async () => {
  const { refusals } = await imported('boot-network-only', { drop: ['network-boot'] });
  expect(refusals).toMatchObject([{ feature: 'no-boot-device' }]);
});

test.each([
  [2, 1, 'notices', 'network-fallback'],
  [1, 2, 'refusals', 'network-boot'],
] as const)('an interface with boot order %i and a disk with %i', (nic, disk, list, feature) => {
  const text = fixture('cases/handwritten-nic-moves.xml')
    .replace("<boot dev='hd'/>", '')
    .replace('</interface>', `<boot order='${nic}'/></interface>`)
    .replace('</disk>', `<boot order='${disk}'/></disk>`);
  expect(inspect(text)[list]).toContainEqual(expect.objectContaining({ feature }));
});

test('a display on an address of the host is served on loopback', async () => {
  expect((await imported('vnc-on-address')).vm?.vnc).toEqual({ address: '127.0.0.1' });
});

test('--drop removes a display password', async () => {
  const { vm, changes } = await imported('vnc-password', { drop: ['graphics-password'] });
  expect(vm?.vnc).toEqual({ address: '127.0.0.1' });
  expect(textOf(changes)).toContain('removed attribute passwd of <graphics> (--drop graphics-password)');
});

test('a stray attribute leaves the clock at UTC', async () => {
  expect((await imported('clock-stray-attribute')).vm?.options.map(({ name }) => name)).not.toContain('rtc');
});

test('a guest of another architecture is left unchanged', async () => {
  expect((await imported('arch-arm', bridges('br0'))).changes).toEqual([]);
});
