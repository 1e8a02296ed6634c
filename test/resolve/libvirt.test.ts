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
  ['has no bridge', network("<forward mode='hostdev'><pf dev='eth0'/></forward>")],
  [
    'several host interfaces',
    network("<forward mode='vepa'><interface dev='a'/><interface dev='b'/></forward>"),
  ],
])('a network refused with "%s" imports with --bridge', async (reason, files) => {
  const host = await hostWith(files);
  expect(textOf((await atStart(text, host)).refusals)).toMatch(new RegExp(`^.*${reason}.*--bridge NAME$`));
  expect((await atImport(text, host, br0)).vm?.interfaces).toMatchObject([{ bridge: 'br0' }]);
});

const vlan = (...ids: number[]) => `<vlan>${ids.map((id) => `<tag id='${id}'/>`).join('')}</vlan>`;
const GROUP = `<portgroup name='a' default='yes'>${vlan(2, 3)}<bandwidth><inbound average='5'/></bandwidth></portgroup>`;

test.each([
  ["<port isolated='yes'/><bandwidth><inbound average='9'/></bandwidth>", '', { isolated: true }],
  [vlan(1) + GROUP, '', { vlan: { tagged: [2, 3] }, inbound: { average_bytes_per_s: 5000 } }],
  [vlan(1), vlan(4), { vlan: { tagged: [], native: 4 } }],
  [
    "<virtualport type='openvswitch'><parameters profileid='web'/></virtualport>",
    "<virtualport><parameters interfaceid='200995d2-7a1b-581f-9c9a-1b4fc61d598d'/></virtualport>",
    { openvswitch: { profile_id: 'web', interface_id: '200995d2-7a1b-581f-9c9a-1b4fc61d598d' } },
  ],
])('an interface inherits %s from its network', async (settings, own, port) => {
  const host = await hostWith(network(`<forward mode='bridge'/><bridge name='br7'/>${settings}`));
  const domain = text.replace('</interface>', `${own}</interface>`);
  for (const { vm } of [await atStart(domain, host), await atImport(domain, host, br0)])
    expect(vm?.interfaces[0]?.port).toEqual(port);
});

test('a network with one host interface resolves to macvtap', async () => {
  const host = await hostWith(
    network("<forward mode='private' dev='eth0'><interface dev='eth0'/></forward>"),
  );
  const { vm } = await atStart(text, host);
  expect(vm?.interfaces[0]?.port).toEqual({ macvtap: { device: 'eth0', mode: 'private' } });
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
