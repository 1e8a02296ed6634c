// A hung engine on the secondary cannot discard its replica, so the primary's output waits until Pacemaker stops that engine.
// The supervisor kills it instead, on the evidence on which it would discard the replica. It then acknowledges the
// primary's outdate request.
import { limits } from '../../common/limits.js';
import { decide } from '../../fencing/decide.js';
import { checkNodeResponds } from '../../pacemaker/dc-query.js';
import { queryCluster } from '../cluster/snapshot.js';
import { collectEvidence } from './collect-evidence.js';
import type { InstanceParts } from './instance-parts.js';
import type { FencingCoordinator } from './fencing-coordinator.js';

export function hasHungReplica({ store, state }: InstanceParts): boolean {
  const { phase, is_engine_hung = false, operations } = store.model;
  // The guest may have resumed since the last status.
  if (operations.length > 0 || state.earlyResume.isPending || state.local.wasPromoted) return false;
  return phase === 'running' && is_engine_hung && state.local.seen?.state === 'in-sync';
}

export async function endHungReplica(parts: InstanceParts, coordinator: FencingCoordinator): Promise<void> {
  const { state } = parts;
  const { seen } = state.local;
  if (seen?.state !== 'in-sync') return;
  const snapshot = await queryCluster(parts, 'constraint', { dc_ms: limits.dc_initial_ms });
  const disconnected = { ...seen, peer: { ...seen.peer, connected: false } };
  const decision = decide(collectEvidence(parts, disconnected, snapshot));
  if (decision.kind !== 'acknowledge-outdate') return;
  // If the requester has died, the replica is the last copy, and its engine may still recover.
  await checkNodeResponds(decision.requester);
  if (!hasHungReplica(parts)) return;
  // The acknowledgement enters the queue now, ahead of the stop that Pacemaker sends for this failure.
  await Promise.all([
    state.killHung('the engine hangs', `${decision.requester} can continue`),
    coordinator.acknowledge(decision.token),
  ]);
}
