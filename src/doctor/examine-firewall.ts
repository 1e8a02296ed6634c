import type { FirewallBlock } from '../host/forwarding/probe.js';
import { and, type Finding } from './finding.js';

/** Reports the engine's tables in a saved ruleset. `files` has the text of each firewall file, by path. Pure. */
export function examineFirewall(node: string, files: ReadonlyMap<string, string>): readonly Finding[] {
  return [...files].flatMap(([path, text]) => {
    const tables = [...text.matchAll(/^[ \t]*table netdev (kemari-[\w.-]+)/gm)].map(([, name = '']) => name);
    if (tables.length === 0) return [];
    return {
      about: `firewall on ${node}`,
      verdict: 'weak',
      says: `${path} has a copy of Kemari's rules: nft can reject the whole file, so the host can boot without its firewall`,
      remedy: `delete ${and(tables.map((name) => `"table netdev ${name} { ... }"`))} from ${path}`,
    };
  });
}

/** Reports each chain once for a bridge, however many guests use it. Pure. */
export function examineBlocks(node: string, blocks: readonly FirewallBlock[]): readonly Finding[] {
  const worstLast = blocks.toSorted((one, other) => Number(one.is_certain) - Number(other.is_certain));
  return [...new Map(worstLast.map((block) => [block.remedy, block])).values()].map(
    ({ bridge, chain, is_certain, remedy }) => ({
      about: `firewall on ${node}`,
      verdict: is_certain ? 'bad' : 'weak',
      says: is_certain
        ? `the chain ${chain} drops the frames on ${bridge}: guests are unreachable here`
        : `the chain ${chain} drops frames on ${bridge} by default: guests may be unreachable here`,
      remedy: `add this rule, also to the saved firewall configuration: ${remedy}`,
    }),
  );
}

/** A connection from this node to the endpoint on which another node's instance listens. */
export interface PortTest {
  readonly resource: string;
  readonly peer: string;
  readonly address: string;
  readonly port: number;
  readonly error: string | undefined;
}

/** Pure. */
export function examineSyncPort(node: string, { resource, peer, address, port, error }: PortTest): Finding {
  const about = `sync port of ${resource} on ${peer}`;
  if (error === undefined)
    return { about, verdict: 'good', says: `${address} port ${port} accepts connections` };
  return {
    about,
    verdict: 'bad',
    says: `failed to connect to ${address} port ${port} (${error}): a guest on ${node} gets no replica on ${peer}`,
    remedy: `if the sync link works, allow TCP port ${port} from ${node} in the firewalls of both nodes`,
  };
}
