// Finds the hosts that may serve as a witness. Such a host must hold a vote in Corosync's quorum. Otherwise, the node
// that the witness has lost could keep quorum and fence the node that has the grant.
import { lookup } from 'node:dns/promises';
import { bounded } from '../common/bounded.js';
import { limits } from '../common/limits.js';
import { standbyLinksFirst } from '../pacemaker/corosync-links.js';
import type { SyncAddress } from '../pacemaker/sync-address.js';
import type { Endpoint } from './client.js';
import { WITNESS_PORT } from './protocol.js';

/** A cluster node or the quorum device. */
export interface Voter {
  /** The node name, or the quorum device's host as corosync.conf gives it. */
  readonly name: string;
  readonly is_node: boolean;
  /** Corosync's node id. The quorum device has 0. */
  readonly id: number;
  /** Its host names or addresses in corosync.conf. The link in use comes first. */
  readonly hosts: readonly string[];
  readonly votes: number;
}

export interface WitnessHost extends Endpoint, Pick<Voter, 'name' | 'votes'> {}

/** Reads the voters from Corosync's runtime configuration. Pure. */
export function votersOf(cmap: ReadonlyMap<string, string>, namesById: ReadonlyMap<string, string>): Voter[] {
  const links = standbyLinksFirst(cmap, namesById).reverse();
  // Each link lists the nodes in the order of their keys.
  const keys = [...new Set([...cmap.keys()].flatMap((key) => /^nodelist\.node\.\d+/.exec(key)?.[0] ?? []))];
  const nodes = [...(links[0]?.hosts.keys() ?? [])].map((name, index) => ({
    ...{ name, is_node: true, hosts: links.flatMap(({ hosts }) => hosts.get(name) ?? []) },
    id: Number(cmap.get(`${keys[index] ?? ''}.nodeid`)),
    votes: Number(cmap.get(`${keys[index] ?? ''}.quorum_votes`) ?? 1),
  }));
  const host = cmap.get('quorum.device.net.host');
  if (host === undefined) return nodes;
  const fallback = cmap.get('quorum.device.net.algorithm') === 'lms' ? nodes.length - 1 : 1;
  const votes = Number(cmap.get('quorum.device.votes') ?? fallback);
  return [...nodes, { name: host, is_node: false, id: 0, hosts: [host], votes }];
}

/** Empty if the name cannot be resolved in time. */
async function addressesOf(host: string): Promise<string[]> {
  const found = await bounded('the lookup', lookup(host, { all: true }), limits.look_up_ms).catch(() => []);
  return found.map(({ address }) => address);
}

/**
 * Matches the entries of the parameter `witness` with the voters. A node name stands for the node's Corosync address.
 * Never throws.
 * @returns the usable hosts in the given order, and the entries that match no voter or cannot be resolved
 */
export async function findWitnessHosts(
  entries: readonly SyncAddress[],
  voters: readonly Voter[],
): Promise<{ readonly hosts: readonly WitnessHost[]; readonly unusable: readonly string[] }> {
  const known = await Promise.all(
    voters.map(async (voter) => ({
      voter,
      addresses: (await Promise.all(voter.hosts.map(addressesOf))).flat(),
    })),
  );
  const [hosts, unusable] = [new Map<Voter, WitnessHost>(), [] as string[]];
  for (const { address: entry, port = WITNESS_PORT } of entries) {
    const given = known.find(({ voter }) => voter.name === entry)?.addresses ?? (await addressesOf(entry));
    const match = known.find(({ addresses }) => addresses.some((one) => given.includes(one)));
    const address = match?.addresses.find((one) => given.includes(one));
    if (!match || address === undefined || !(match.voter.votes > 0)) unusable.push(entry);
    else if (!hosts.has(match.voter))
      hosts.set(match.voter, { name: match.voter.name, votes: match.voter.votes, address, port });
  }
  return { hosts: [...hosts.values()], unusable };
}
