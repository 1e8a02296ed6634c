// The host side of an interface, from the domain XML to the engine's specification.
import { expect, test } from 'vitest';
import { describeInterface } from '../../src/cli/describe-interface.js';
import { missingForPorts } from '../../src/config/port-support.js';
import { hostProbes } from '../../src/host/probes.js';
import { atImport, hostWithoutQemu, textOf } from '../resolve/fixture.js';
import { FILE, inspect, least, noticesOf, refusalsOf } from './domains.js';
import { machineOf } from './spec-of.js';
import { readDomain } from '../fixtures/read-domain.js';

const ID = '200995d2-7a1b-581f-9c9a-1b4fc61d598d';
const OVS = "<virtualport type='openvswitch'/>";
const ACCESS = "<vlan><tag id='20'/></vlan>";
const direct = least.replace("'bridge'", "'direct'").replace("bridge='br0'", "dev='eth0'");
const inNic = (xml: string, text = least): string => text.replace('</interface>', `${xml}</interface>`);
const trunk = (mode: string): string => `<vlan><tag id='20' nativeMode='${mode}'/><tag id='30'/></vlan>`;
const filter = (name: string, ...parameters: string[]): string => {
  const elements = parameters.map((one) => `<parameter name='${one.replace('=', "' value='")}'/>`);
  return `<filterref filter='${name}'>${elements.join('')}</filterref>`;
};

test.each([
  [ACCESS, { vlan: { tagged: [], native: 20 } }],
  ["<vlan trunk='yes'><tag id='20'/></vlan>", { vlan: { tagged: [20] } }],
  [trunk('untagged'), { vlan: { tagged: [30], native: 20 } }],
  [trunk('tagged'), { vlan: { tagged: [20, 30], native: 20 } }],
  [OVS, { openvswitch: {} }],
  [
    `<virtualport type='openvswitch'><parameters interfaceid='${ID}' profileid='web'/></virtualport>`,
    { openvswitch: { interface_id: ID, profile_id: 'web' } },
  ],
  ["<port isolated='yes'/>", { isolated: true }],
  ["<port isolated='no'/><bandwidth> </bandwidth>", undefined],
  [filter('clean-traffic'), { filter: { name: 'clean-traffic' } }],
  [
    filter('clean-traffic', 'IP=10.0.0.1', 'IP=10.0.0.2', 'CTRL_IP_LEARNING=dhcp', 'OTHER=x'),
    { filter: { name: 'clean-traffic', ip: ['10.0.0.1', '10.0.0.2'] } },
  ],
  [filter('no-ipv6-spoofing', 'IPV6=FD00::1'), { filter: { name: 'no-ipv6-spoofing', ipv6: ['fd00::1'] } }],
  [filter('allow-dhcp-server', 'DHCPSERVER=10.0.0.1'), undefined],
  [
    "<bandwidth><inbound average='1000' peak='5000' burst='1024'/><outbound average='128'/></bandwidth>",
    {
      inbound: { average_bytes_per_s: 1e6, peak_bytes_per_s: 5e6, burst_bytes: 1 << 20 },
      outbound: { average_bytes_per_s: 128_000 },
    },
  ],
])('%s reaches the engine', (xml, port) => {
  expect(machineOf(inNic(xml)).interfaces[0]?.port).toEqual(port);
});

test('a macvtap interface has no bridge, and not the name that libvirt generated', () => {
  const [nic] = machineOf(inNic("<target dev='macvtap3'/>", direct)).interfaces;
  expect(nic).toMatchObject({ tap: 'kvm1', port: { macvtap: { device: 'eth0', mode: 'vepa' } } });
  expect(nic).not.toHaveProperty('bridge');
});

test.each([
  [filter('no-ip-spoofing'), 'ip-learning'],
  [filter('allow-arp'), 'no-effect'],
  ["<bandwidth><inbound floor='10'/></bandwidth>", 'rate-floor'],
  ["<bandwidth><outbound average='fast'/><other/></bandwidth>", 'invalid-bandwidth'],
  ["<driver><host csum='off'/></driver>", 'nic-offloads'],
])('%s is accepted with the notice %s', (xml, feature) => {
  expect([refusalsOf(inNic(xml)), noticesOf(inNic(xml))]).toEqual([[], expect.arrayContaining([feature])]);
});

test.each([
  ['<vlan/>', "write 1 to 256, such as <tag id='20'/>"],
  ["<vlan><tag id='4095'/></vlan>", 'a whole number from 1 to 4094'],
  ["<vlan><tag id='5'/><tag id='5'/></vlan>", 'repeats the VLAN 5'],
  ["<vlan trunk='no'><tag id='5'/><tag id='6'/></vlan>", "write trunk='yes'"],
  [trunk('tagged').replace("'30'", "'30' nativeMode='tagged'"), 'second native VLAN'],
  ["<virtualport type='openvswitch'><parameters profileid='a -- del-br b'/></virtualport>", 'write a name'],
  [filter('clean-traffic', 'IP=10.0.0.1 } accept'), 'write an address such as 192.0.2.10'],
  [filter('no-ipv6-spoofing', 'IPV6=fe80::1%eth0'), 'write an address such as 2001:db8::10'],
  [filter('clean-traffic', 'CTRL_IP_LEARNING=dhcp'), "write 'any', or add <parameter name='IP'"],
  [filter('clean-traffic-gateway'), "add <parameter name='GATEWAY_MAC'"],
])('%s is refused', (xml, advice) => {
  expect(refusalsOf(inNic(xml))).toEqual([expect.stringContaining(advice)]);
});

test('offloads apply only after an import, because release 0.2.0 ignored them', async () => {
  const text = inNic("<driver><host csum='off' tso4='off'/><guest csum='off' ufo='on'/></driver>");
  expect(inspect(text).vm?.interfaces[0]?.properties).not.toHaveProperty('csum');
  const { vm } = await atImport(text, await hostWithoutQemu());
  const properties = { csum: 'off', host_tso4: 'off', guest_csum: 'off', guest_ufo: 'on' };
  expect(vm?.interfaces).toMatchObject([{ properties }]);
});

test.each([
  ['vlan', ACCESS],
  ['virtualport', OVS],
  ['port-isolation', "<port isolated='yes'/>"],
  ['filterref', filter('clean-traffic')],
])('--drop %s removes the supported setting', async (kind, xml) => {
  const { vm, changes } = await atImport(inNic(xml), await hostWithoutQemu(), { drop: [kind] });
  expect(vm?.interfaces.map(({ port }) => port)).toEqual([undefined]);
  expect(textOf(changes)).toContain(`(--drop ${kind}): the `);
});

test('check-config shows the settings', () => {
  const xml = `${OVS}${trunk('untagged')}${filter('no-mac-spoofing')}<bandwidth><inbound average='50'/></bandwidth>`;
  expect(readDomain(inNic(xml), FILE).interfaces.map(describeInterface)).toEqual([
    '52:54:00:6b:00:01, virtio, Open vSwitch bridge br0, VLAN trunk 30 with native VLAN 20, filter no-mac-spoofing, inbound 50 kB/s',
  ]);
});

test.each([
  [direct.replace('eth0', 'eth7'), ['this host has no interface eth7']],
  [direct.replace('eth0', 'br0'), []],
  [inNic(OVS), ['this host has no Open vSwitch bridge br0']],
  [inNic(OVS + ACCESS).replace('br0', 'ovs0'), []],
  [inNic(ACCESS), ['br0 ignores VLANs']],
  [inNic(ACCESS).replace('br0', 'br1'), []],
])('the host check finds what a port lacks (%#)', async (text, expected) => {
  const host = {
    ...hostProbes(),
    links: () =>
      Promise.resolve([0, 1].map((number) => ({ name: `br${number}`, filters_vlans: number === 1 }))),
    openvswitchBridges: () => Promise.resolve(['ovs0']),
  };
  const missing = await missingForPorts(readDomain(text, FILE), host);
  expect(missing.map((message) => message.split(':')[0])).toEqual(expected);
});
