import type { BootEvidence } from '../../fencing/promotion/evidence.js';
import type { NodeStates } from '../../state/attribute.js';

/**
 * Whether a peer still has the guest's previous disks. Only then does a replaced disk prevent a cold boot. Otherwise the
 * operator has moved or discarded every copy, and this node has the best one. Pure.
 * @param unusable the nodes with an inconsistent or a replaced disk
 */
export function hasIntactPeer(peers: NodeStates, unusable: ReadonlySet<string>): boolean {
  // A spare node without an instance does not report every replaced disk.
  const reporting = [...peers].filter(([, state]) => peers.size === 1 || state?.role !== 'stopped');
  return reporting.some(([peer, state]) => (state?.generation ?? 0) > 0 && !unusable.has(peer));
}

/**
 * Finds a peer on which the operator may have put a new image. A boot from this node would bring the old guest back.
 * A blank replacement is inconsistent, and needs no choice. Pure.
 * @param replaced the replaced disk of each node
 */
export function findReplacedPeer(
  generation: number,
  peers: NodeStates,
  replaced: ReadonlyMap<string, string>,
  inconsistent: ReadonlySet<string>,
): BootEvidence['replaced_peer'] {
  for (const [node, state] of peers) {
    const disk = replaced.get(node);
    // Nothing withdraws the report of a stopped node, so it counts only if that node had the last replica or guest.
    const isObsolete = state?.role === 'stopped' && state.generation < Math.max(generation - 1, 1);
    if (disk !== undefined && !inconsistent.has(node) && !isObsolete) return { node, disk };
  }
  return undefined;
}
