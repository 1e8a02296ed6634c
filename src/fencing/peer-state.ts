import type { ClusterView } from '../pacemaker/cluster-view.js';
import type { Evidence } from './evidence.js';
import { whyNotPromoted } from './proof.js';

/**
 * Whether the guest may run on `peer`. An online peer's operation history counts only together with its node state
 * attribute. A stopped peer may have no attribute. This node's own attribute then proves that the query worked.
 */
export function mayRunOn(
  peer: string,
  { me, others, engine, allow_unfenced, dead_guests }: Evidence,
  cluster: ClusterView,
): boolean {
  const other = others.get(peer);
  // After a role reversal, the switchover target may resume the guest at any moment.
  const isSwitchoverTarget = engine?.state === 'in-sync' && !engine.role_reversal && other?.has_copy === true;
  if (other?.runs === true || isSwitchoverTarget) return true;
  // This report stands in for the peer's demote. It names the replica's own generation, so it cannot be out of date.
  const isDead =
    engine !== undefined && engine.state !== 'empty' && dead_guests?.get(peer) === engine.generation;
  if (isDead && other && cluster.nodes.get(peer)?.membership === 'online') return false;
  switch (whyNotPromoted(cluster, peer, allow_unfenced)) {
    case undefined:
      return true;
    case 'fenced':
      return false;
    case 'stopped':
      return !other && !others.has(me);
    case 'demoted':
      return !other;
  }
}

/** Whether the guest, or a copy of it in memory, may be on another node. */
export function mayHaveCopy(peer: string, evidence: Evidence, cluster: ClusterView): boolean {
  return evidence.others.get(peer)?.has_copy === true || mayRunOn(peer, evidence, cluster);
}
