import type { NodeStates } from '../../state/attribute.js';

/**
 * Whether a peer still has the guest's previous disks. Only then does a replaced disk prevent a cold start. Otherwise the
 * operator has moved or discarded every copy, and this node has the best one. Pure.
 * @param unusable the nodes with an inconsistent or a replaced disk
 */
export function hasIntactPeer(peers: NodeStates, unusable: ReadonlySet<string>): boolean {
  // A spare node without an instance never reports a replaced disk.
  const reporting = [...peers].filter(([, state]) => peers.size === 1 || state?.role !== 'stopped');
  return reporting.some(([peer, state]) => (state?.generation ?? 0) > 0 && !unusable.has(peer));
}
