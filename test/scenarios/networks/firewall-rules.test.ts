// Compares the prediction for a ruleset with what the kernel does to a connection across a bridge.
import { existsSync } from 'node:fs';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { build } from 'esbuild';
import { execa } from 'execa';
import { afterAll, beforeAll, expect, test } from 'vitest';
import type { FirewallBlock } from '../../../src/host/forwarding/probe.js';
import { PROJECT } from '../../lab/project.js';

const HAS_BR_NETFILTER = existsSync('/proc/sys/net/bridge');
const SETUP = `
  mount -t tmpfs tmpfs /run
  ip link add br0 up type bridge
  for n in 1 2; do
    ip netns add h$n
    ip link add p$n up master br0 type veth peer name eth0 netns h$n
    ip -n h$n address add 192.0.2.$n/24 dev eth0
    ip -n h$n link set eth0 up
  done
  sysctl -qw net.bridge.bridge-nf-call-iptables=1 net.bridge.bridge-nf-call-ip6tables=1
  # No program listens, so a refusal proves that packets pass in both directions.
  passes() { if ip netns exec h1 timeout 2 bash -c ': </dev/tcp/192.0.2.2/80' 2>&1 | grep -q refused; then echo true; else echo false; fi; }`;

let folder: string;
beforeAll(async () => {
  folder = await mkdtemp(join(tmpdir(), 'kemari-firewall-'));
  const contents = `import { findFirewallBlocks } from './src/host/forwarding/probe.js';
    findFirewallBlocks([{ bridge: 'br0' }], ['ip', 'ip6']).then(([one]) => console.log(JSON.stringify(one ?? null)));`;
  await build({
    ...{ stdin: { contents, resolveDir: PROJECT }, outfile: join(folder, 'probe.cjs') },
    ...{ bundle: true, platform: 'node', logLevel: 'error' },
  });
});
afterAll(() => rm(folder, { recursive: true }));

async function observe(rules: string): Promise<{ block: FirewallBlock | null; passes: boolean }> {
  const script = `${SETUP}\n${rules}\n"$0" "$1"; passes`;
  const { stdout } = await execa('unshare', [
    ...['--net', '--mount', 'bash', '-ec', script],
    ...[process.execPath, join(folder, 'probe.cjs')],
  ]);
  const [block = '', passes] = stdout.split('\n');
  return { block: JSON.parse(block) as FirewallBlock | null, passes: passes === 'true' };
}

const DROP = 'iptables -P FORWARD DROP';
const nft = (family: string, policy: string, rules = '', more = '') =>
  `nft 'table ${family} t { ${more} chain forward { type filter hook forward priority 0; policy ${policy}; ${rules} }; }'`;

test.skipIf(!HAS_BR_NETFILTER).for([
  ['no rules', '', 'passes'],
  ['a policy without br_netfilter', `${DROP}; sysctl -qw net.bridge.bridge-nf-call-iptables=0`, 'passes'],
  [
    'a rule for bridged packets',
    `${DROP}; iptables -A FORWARD -m physdev --physdev-is-bridged -j ACCEPT`,
    'passes',
  ],
  [
    'a wildcard',
    `${DROP}; iptables -A FORWARD -i br+ -m comment --comment "not -j DROP" -j ACCEPT`,
    'passes',
  ],
  ['one banned address', 'iptables -A FORWARD -s 198.51.100.1 -j DROP', 'passes'],
  [
    'a jump of nftables',
    nft('inet', 'drop', 'iifname { "br0", "br1" } jump c;', 'chain c { counter accept; };'),
    'passes',
  ],
  ['the policy of iptables', DROP, 'certain'],
  [
    'rules for other bridges and for established connections',
    `${DROP}; iptables -N C; iptables -A FORWARD -j C; iptables -A C -m conntrack --ctstate RELATED,ESTABLISHED -j ACCEPT
     iptables -A C -i docker0 ! -o docker0 -j ACCEPT; iptables -A C -p icmp -j ACCEPT`,
    'certain',
  ],
  ['a goto', `${DROP}; iptables -N C; iptables -A FORWARD -g C; iptables -A FORWARD -j ACCEPT`, 'certain'],
  ['a final rule', 'iptables -A FORWARD -j LOG; iptables -A FORWARD -j DROP', 'certain'],
  [
    'the policy of nftables',
    nft('inet', 'drop', 'ct state established,related accept; iifname "virbr*" accept;'),
    'certain',
  ],
  ['one accepted port', `${DROP}; iptables -A FORWARD -p tcp --dport 22 -j ACCEPT`, 'possible'],
] as const)('a firewall with %s', async ([, rules, expected]) => {
  const { block, passes } = await observe(rules);
  expect(block ? (block.is_certain ? 'certain' : 'possible') : 'passes').toBe(expected);
  expect(passes).toBe(expected === 'passes');
  if (block) expect(await observe(`${rules}\n${block.remedy}`)).toEqual({ block: null, passes: true });
});

test.skipIf(!HAS_BR_NETFILTER)('a block of IPv6 alone is not certain', async () => {
  expect(await observe('ip6tables -P FORWARD DROP')).toMatchObject({
    block: { is_certain: false },
    passes: true,
  });
});

// Its remedy needs nft_meta_bridge, which small kernels lack.
test.skipIf(!HAS_BR_NETFILTER)('the bridge family drops frames without br_netfilter', async () => {
  const rules = `${nft('bridge', 'drop')}; sysctl -qw net.bridge.bridge-nf-call-ip{,6}tables=0`;
  expect(await observe(rules)).toMatchObject({ block: { is_certain: true }, passes: false });
});
