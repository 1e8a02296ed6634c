// Import warns whenever a --bridge option puts separate networks on one LAN.
import { expect, test } from 'vitest';
import { fixture } from '../domain/domains.js';
import { atImport, hostWithoutQemu, textOf } from './fixture.js';

const FIREWALL = fixture('cases/two-networks-one-bridge.xml');
const PORT_GROUPS = FIREWALL.replace("network='lan'", "network='site' portgroup='lan'")
  .replace("type='direct'", "type='network'")
  .replace(/<source dev=.*\/>/, "<source network='site' portgroup='wan'/>");
const ALL = { bridges: [{ source: undefined, bridge: 'br0' }] };

const hostWithNetwork = (name: string, contents: string) =>
  hostWithoutQemu({
    [`etc/libvirt/qemu/networks/${name}.xml`]: `<network><name>${name}</name><forward mode='bridge'/><bridge name='br0'/>${contents}</network>`,
  });

test('a libvirt network that resolves to the same bridge', async () => {
  const { warnings } = await atImport(FIREWALL, await hostWithNetwork('lan', ''), {
    bridges: [{ source: 'eth1', bridge: 'br0' }],
  });
  expect(textOf(warnings)).toContain('joins the separate networks eth1 and lan on bridge br0');
});

test('two port groups of a network that this host lacks', async () => {
  const host = await hostWithoutQemu();
  expect((await atImport(PORT_GROUPS, host)).missingBridges).toEqual(['site/wan=NAME1', 'site/lan=NAME2']);
  const warnings = textOf((await atImport(PORT_GROUPS, host, ALL)).warnings);
  expect(warnings).toContain('joins the separate networks site/wan and site/lan');
  expect(warnings).toContain('port group site/wan are unavailable on this host');
});

test('port groups that keep their VLANs give no warning', async () => {
  const groups = ['wan', 'lan'].map(
    (name, index) => `<portgroup name='${name}'><vlan><tag id='${index + 10}'/></vlan></portgroup>`,
  );
  const { vm, warnings } = await atImport(PORT_GROUPS, await hostWithNetwork('site', groups.join('')), ALL);
  expect(vm?.interfaces.map(({ port }) => port?.vlan?.native)).toEqual([10, 11]);
  expect(warnings).toEqual([]);
});

test('the --drop that a refusal advises keeps the filter of another interface', async () => {
  const text = FIREWALL.replace(/<source dev=.*\/>/, "$&<filterref filter='site-rules'/>").replace(
    "<source network='lan'/>",
    "$&<filterref filter='clean-traffic'/>",
  );
  const { vm } = await atImport(text, await hostWithoutQemu(), { ...ALL, drop: ['filterref'] });
  expect(vm?.interfaces.map(({ port }) => port?.filter?.name)).toEqual([undefined, 'clean-traffic']);
});
