// Finds out whether the host's firewall drops the frames that cross a guest's bridge. With br_netfilter, which Docker
// loads, bridged IP packets pass the forward chains as if the host routed them from the bridge to the bridge.
import { readFile } from 'node:fs/promises';
import { memoize } from '../../common/memoize.js';
import type { NetworkInterface } from '../../domain/vm.js';
import { runPiped } from '../piped-tool.js';
import { readIptables } from './iptables.js';
import { readNftables } from './nftables.js';
import { dropsOf, type ForwardChain } from './rules.js';

export interface FirewallBlock {
  readonly bridge: string;
  /** No IPv4 connection can reach the guest. Otherwise that depends on its addresses, ports or VLANs. */
  readonly is_certain: boolean;
  /** The family, the table and the name of the chain. */
  readonly chain: string;
  readonly remedy: string;
}

export type Nic = { readonly [Key in 'bridge' | 'port']?: NetworkInterface[Key] | undefined };
type Version = 'ip' | 'ip6';
type Run = (program: string, ...args: string[]) => Promise<string>;

const read = (path: string): Promise<string> => readFile(path, 'utf8').catch(() => '');

/** Runs each firewall tool once, and keeps its output. */
export function firewallReader(): Run {
  return memoize((program: string, ...args: string[]) => runPiped(program, args, '').catch(() => ''));
}

/**
 * Returns the worst block of each interface. A tool that is missing or fails counts as one without rules. Never throws.
 * @param versions the IP versions to check. A block of IPv6 alone is never certain
 * @param run lets several calls share one reading of the rules
 */
export function findFirewallBlocks(
  interfaces: readonly Nic[],
  versions: readonly Version[],
  run: Run = firewallReader(),
): Promise<(FirewallBlock | undefined)[]> {
  const check = async ({ bridge, port }: Nic): Promise<FirewallBlock | undefined> => {
    if (bridge === undefined || port?.openvswitch) return undefined;
    const blocks = (await forwardChains(bridge, versions, run)).flatMap((chain) => {
      const drops = dropsOf(chain);
      // By default, br_netfilter skips the frames that have a VLAN tag inside the bridge.
      const is_certain = drops === 'all' && !chain.is_ipv6 && !port?.vlan;
      const { table, name, remedy } = chain;
      return drops === 'none' ? [] : { bridge, is_certain, chain: `${table} ${name}`, remedy };
    });
    return blocks.find(({ is_certain }) => is_certain) ?? blocks[0];
  };
  return Promise.all(interfaces.map(check));
}

async function forwardChains(
  bridge: string,
  versions: readonly Version[],
  run: Run,
): Promise<ForwardChain[]> {
  const families = new Set(['bridge']);
  const chains: ForwardChain[] = [];
  for (const version of versions) {
    const program = `${version}tables`;
    const switches = [
      `/proc/sys/net/bridge/bridge-nf-call-${program}`,
      `/sys/class/net/${bridge}/bridge/nf_call_${program}`,
    ];
    if (!(await Promise.all(switches.map(read))).includes('1\n')) continue;
    families.add(version).add('inet');
    const hasLegacy = (await read(`/proc/net/${version}_tables_names`)) !== '';
    for (const one of hasLegacy ? [program, `${program}-legacy`] : [program])
      chains.push(...readIptables(await run(`${one}-save`), one, bridge));
  }
  const ruleset = await run(
    'nft',
    '--json',
    '--terse',
    'list',
    'ruleset',
    ...(families.size > 1 ? [] : ['bridge']),
  );
  // nft also lists the chains of iptables, but without the details of their tests.
  const isNew = (chain: ForwardChain) =>
    !chains.some(({ table, name }) => table === chain.table && name === chain.name);
  const native = readNftables(ruleset, bridge).filter(({ table }) => families.has(table.split(' ')[0] ?? ''));
  return [...chains, ...native.filter(isNew)];
}
