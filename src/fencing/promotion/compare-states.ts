// Compares this node's state.json with the states that its peers have published. Pure.
import { eraOf } from '../../common/era.js';
import type { NodeState, NodeStates } from '../../state/attribute.js';
import type { DurableState } from '../../state/durable-state.js';
import { isNew } from '../../state/durable-transition.js';

/**
 * Whether the known states rule out a newer guest on an unknown peer. Either all peers have published their state, or
 * the local state proves it. The local state suffices only if a single peer is unknown. A newer generation on that peer
 * alone has a fencing constraint, and one with a replica is known to a second node. Two unknown peers may have started
 * a newer generation between them.
 */
export function arePeersAccountedFor(me: string, durable: DurableState, peers: NodeStates): boolean {
  const unknown = [...peers].filter(([peer, one]) => !one || mayHaveLostState(peer, me, durable, peers));
  const isWitnessed = [...peers].every(
    ([peer, one]) => peer === unknown[0]?.[0] || (one && !mayHaveForgotten(one, me)),
  );
  return unknown.length === 0 || (unknown.length === 1 && ranLast(me, durable) && isWitnessed);
}

/** Whether this node ran the guest last and left no replica behind. */
function ranLast(me: string, { owner, sync }: DurableState): boolean {
  return owner === me && (sync === 'solo' || sync === 'clean');
}

/**
 * Finds a stopped peer that may boot on its own, and would not learn that this node has done so. A forced boot has
 * accepted that risk. Among several peers, an older generation does not count, because a spare node keeps its state.
 */
export function stoppedOwner({ generation }: DurableState, peers: NodeStates): string | undefined {
  return [...peers].find(([peer, one]) => {
    if (one?.role !== 'stopped' || one.owner !== peer || (one.sync !== 'solo' && one.sync !== 'clean'))
      return false;
    return peers.size === 1 ? eraOf(one.generation) >= eraOf(generation) : one.generation >= generation;
  })?.[0];
}

/** Whether a peer may have forgotten a generation: it lost its state.json, or discarded a copy of another node. */
function mayHaveForgotten({ sync, generation, owner }: NodeState, me: string): boolean {
  return sync === 'unknown' || (generation === 0 && owner !== null && owner !== me);
}

/**
 * Whether a peer has lost its state.json and may have run the guest after this node.
 *
 * One of several peers may also have joined with disk data and never run the guest. That is the case if this node ran
 * it last, or if another node has the same generation. Those two nodes were then the pair, because a primary that
 * loses its replica starts a new generation.
 */
export function mayHaveLostState(
  peer: string,
  me: string,
  durable: DurableState,
  disks: NodeStates,
): boolean {
  if (disks.get(peer)?.sync !== 'unknown' || isNew(durable)) return false;
  if (disks.size === 1 || durable.owner === peer) return true;
  const isShared = [...disks.values()].some((one) => one?.generation === durable.generation);
  return !ranLast(me, durable) && !isShared;
}

/** Whether a peer's state is newer. After a switchover, the target is newer even within the same generation. */
export function isNewer(other: NodeState, { generation, sync, owner }: DurableState, me: string): boolean {
  if (other.generation !== generation) return other.generation > generation;
  return owner === me && sync === 'outdated' && other.sync !== 'outdated';
}
