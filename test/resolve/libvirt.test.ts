import { expect, test } from 'vitest';
import { atImport, atStart, domainText, hostWith, lineOf, textOf } from './fixture.js';

const text = domainText('interface-network');
const network = (inside: string) => ({
  '/etc/libvirt/qemu/networks/lan.xml': `<network>${inside}</network>`,
});
const br0 = { bridges: [{ source: undefined, bridge: 'br0' }] };

test.each([
  ["<forward mode='bridge'/>", false],
  ["<forward mode='nat'/>", true],
  ["<forward mode='route'/>", true],
  ['', true],
])('a network with "%s" resolves to its bridge (host-local: %s)', async (forward, isLocal) => {
  const { vm, notices } = await atStart(text, await hostWith(network(`${forward}<bridge name='br7'/>`)));
  expect(vm?.interfaces).toMatchObject([{ bridge: 'br7' }]);
  expect(notices).toContainEqual({
    line: lineOf(text, '<interface'),
    text: "resolved network 'lan' to bridge br7",
  });
  expect(textOf(notices).includes('do not survive a failover')).toBe(isLocal);
});

test('the active network takes precedence over its definition and over a live dump', async () => {
  const live = text.replace("network='lan'", "network='lan' portid='1' bridge='virbr3'");
  const host = await hostWith({
    ...network("<bridge name='br7'/>"),
    '/run/libvirt/network/lan.xml': "<networkstatus><network><bridge name='br8'/></network></networkstatus>",
  });
  expect((await atStart(live, host)).vm?.interfaces).toMatchObject([{ bridge: 'br8' }]);
  expect((await atStart(live, await hostWith())).vm?.interfaces).toMatchObject([{ bridge: 'virbr3' }]);
});

test.each([
  ['is not defined', {}],
  ['failed to read', network('<')],
  ['has no bridge', network("<forward mode='bridge'><interface dev='eth0'/></forward>")],
  ['<virtualport>', network("<bridge name='ovs0'/><virtualport type='openvswitch'/>")],
  ['<vlan>', network("<bridge name='br7'/><portgroup name='a' default='yes'><vlan/></portgroup>")],
  ['port isolation', network("<bridge name='br7'/><port isolated='yes'/>")],
])('a network refused with "%s" imports with --bridge', async (reason, files) => {
  const host = await hostWith(files);
  expect(textOf((await atStart(text, host)).refusals)).toMatch(new RegExp(`^.*${reason}.*--bridge NAME$`));
  const drop =
    { '<virtualport>': ['virtualport'], '<vlan>': ['vlan'], 'port isolation': ['port-isolation'] }[reason] ??
    [];
  expect((await atImport(text, host, br0)).refusals.map(({ feature }) => feature)).toEqual(drop);
  expect((await atImport(text, host, { ...br0, drop })).vm?.interfaces).toMatchObject([{ bridge: 'br0' }]);
});

test('--bridge selects interfaces by source, and keeps an existing bridge unless it is named', async () => {
  const more = [
    "'direct'><source dev='eth0' mode='bridge'/><target dev='macvtap0'/>",
    "'user'>",
    "'bridge'><source bridge='kept'/>",
    "'bridge'><source bridge='old'/>",
  ].map((part) => `<interface type=${part}<model type='virtio'/></interface>`);
  const named = ['lan', 'old', 'typo'].map((source) => ({ source, bridge: `br-${source}` }));
  const { vm, notices } = await atImport(
    text.replace('</devices>', `${more.join('')}</devices>`),
    await hostWith(),
    {
      bridges: [...br0.bridges, ...named],
    },
  );
  expect(vm?.interfaces.map(({ bridge }) => bridge)).toEqual(['br-lan', 'br0', 'br0', 'kept', 'br-old']);
  expect(new Set(vm?.interfaces.map(({ mac }) => mac)).size).toBe(5);
  expect(textOf(notices)).toContain('--bridge typo=br-typo changed no interface');
});

const withDisk = (type: string, source: string) =>
  domainText('nic-e1000e')
    .replace("<disk type='file'", `<disk type='${type}'`)
    .replace(/<source file=.*/, `<source ${source}/>`);
const volume = withDisk('volume', "pool='vms' volume='root'");
const pool = (type: string, path: string) => ({
  '/etc/libvirt/storage/vms.xml': `<pool type='${type}'><target><path>${path}</path></target></pool>`,
});

test.each([
  ['dir', '/srv/images'],
  ['logical', '/dev/vg0'],
])('a volume of a %s pool resolves to its path', async (type, path) => {
  const { vm } = await atStart(volume, await hostWith(pool(type, path)));
  expect(vm?.disks[0]?.source).toEqual({ kind: 'local', path: `${path}/root` });
});

test.each([
  ['not defined', {}],
  ['no fixed paths', pool('iscsi', '/dev/disk/by-path')],
])('a volume refused with "%s" is accepted by its path', async (reason, files) => {
  const host = await hostWith(files);
  expect(textOf((await atStart(volume, host)).refusals)).toMatch(new RegExp(`^.*${reason}.*<source dev=.*$`));
  expect((await atStart(withDisk('block', "dev='/dev/sdb'"), host)).refusals).toEqual([]);
});
