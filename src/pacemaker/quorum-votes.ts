// Reads the current votes. A replica is promoted only if the nodes that survive the primary keep quorum.
import { parseCmap } from './corosync-links.js';
import type { Hazard } from './hazards.js';
import { corosyncMap, nodeQuery } from './tools.js';

export interface QuorumVotes {
  readonly total: number;
  readonly needed: number;
  /** With auto_tie_breaker, half of the votes can be enough. */
  readonly has_tie_breaker: boolean;
  readonly members: readonly {
    /** Corosync's node id. */
    readonly id: number;
    readonly name: string;
    readonly votes: number;
    /** Whether the quorum device votes for this node. Undefined if no node has registered a device. */
    readonly has_device_vote: boolean | undefined;
  }[];
}

/** Parses the output of `corosync-quorumtool -s`. Returns undefined if it has no vote counts. Pure. */
export function readVotes(output: string): QuorumVotes | undefined {
  const field = (name: string) => new RegExp(`^${name}: +(.*)$`, 'm').exec(output)?.[1] ?? '';
  const [total, needed] = [field('Total votes'), field('Quorum')].map((text) => Number.parseInt(text, 10));
  if (total === undefined || needed === undefined || Number.isNaN(total + needed)) return undefined;
  // The device column is "A,V,NMW" for a node that has the vote. The device itself is listed with node id 0.
  const rows = output.matchAll(/^ *([1-9]\d*) +(\d+) +(?:(NR|N?A,N?V,N?MW) +)?(\S+)/gm);
  return {
    ...{ total, needed, has_tie_breaker: field('Flags').includes('AutoTieBreaker') },
    members: [...rows].map(([, id, votes, device, name = '']) => ({
      ...{ id: Number(id), name, votes: Number(votes) },
      has_device_vote: device?.startsWith('A,V,'),
    })),
  };
}

/** Returns undefined if Corosync does not answer or this node has no quorum. */
export async function quorumVotes(): Promise<QuorumVotes | undefined> {
  return await nodeQuery('corosync-quorumtool', ['-s']).then(readVotes, () => undefined);
}

/**
 * Reads Corosync's membership. Unlike the votes, it changes before a quorum device has voted.
 * @returns a test for a node id, which always fails if Corosync does not answer
 */
export async function corosyncMembers(): Promise<(id: number) => boolean> {
  const cmap = parseCmap(await corosyncMap().catch(() => ''));
  return (id) => cmap.get(`runtime.members.${id}.status`) === 'joined';
}

const REPAIR_DEVICE =
  'start corosync-qnetd on its host and corosync-qdevice on each node, then check: pcs quorum device status';

/** @param hasDevice corosync.conf has a quorum device. Pure. */
export function quorumHazard(votes: QuorumVotes, hasDevice: boolean): Hazard | undefined {
  const { total, needed, members, has_tie_breaker } = votes;
  const isLost = !has_tie_breaker && members.length > 1 && members.some((one) => total - one.votes < needed);
  const effect = 'if the primary fails now, the other nodes lose quorum and the guest is lost';
  const without = members.filter(({ has_device_vote }) => has_device_vote !== true).map(({ name }) => name);
  if (hasDevice && without.length > 0) {
    const reason = `the quorum device does not vote for ${without.join(' and ')}`;
    return { reason: isLost ? `${reason}: ${effect}` : reason, next_step: REPAIR_DEVICE };
  }
  if (!isLost) return undefined;
  return {
    reason: `the cluster has ${total} votes and needs ${needed}: ${effect}`,
    next_step: 'start the missing nodes, or add a quorum device; see: pcs quorum status',
  };
}
