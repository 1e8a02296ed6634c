// Asks whether the cluster state permits a promotion, and creates the fencing constraint that it needs.
import { messageOf } from '../../common/error.js';
import { limits } from '../../common/limits.js';
import type { EngineStatus } from '../../engine/messages.js';
import {
  clearColdStart,
  clearHotPromotion,
  type ColdClearance,
  type HotClearance,
} from '../../fencing/promotion/clearance.js';
import { placeConstraint, replaceConstraint } from '../../pacemaker/update-constraint.js';
import { queryCluster, type ClusterSnapshot } from '../cluster/snapshot.js';
import { collectEvidence } from './collect-evidence.js';
import type { InstanceParts } from './instance-parts.js';

/** A promotion decision that needs no further constraint change. */
type Clearance = Exclude<
  HotClearance | ColdClearance,
  { readonly kind: 'place-constraint' | 'replace-constraint' }
>;

/** Every cold boot retries once for this reason. It is an error only if the promote timeout has expired. */
export const CONSTRAINT_UNVERIFIED =
  'the new fencing constraint is not verified yet: increase the promote timeout';

/**
 * Decides whether the replica may be promoted, or whether the guest may boot in the generation `cold_generation`.
 * The cluster query must have started after the promote request. After a new constraint, the caller must retry with new evidence.
 */
export async function checkPromotion(
  parts: InstanceParts,
  status: EngineStatus,
  snapshot: ClusterSnapshot,
  cold_generation?: number,
): Promise<Clearance> {
  const { resource } = parts.launch;
  const evidence = collectEvidence(parts, status, snapshot);
  const clearance =
    cold_generation === undefined
      ? clearHotPromotion(evidence, resource)
      : clearColdStart(evidence, resource, cold_generation);
  try {
    if (clearance.kind === 'place-constraint')
      await placeConstraint(resource, clearance.target, clearance.constraint);
    else if (clearance.kind === 'replace-constraint') await replaceConstraint(resource, clearance);
    else return clearance;
    return { kind: 'retry', reason: CONSTRAINT_UNVERIFIED };
  } catch (error) {
    // Another node won the race, or the cluster failed. The next query shows which.
    return { kind: 'retry', reason: messageOf(error) };
  }
}

/**
 * Why the cluster state forbids a cold boot on this node, if it does. Changes nothing.
 * @throws AgentError if the engine has failed. The boot gate would take a returned reason for an obstacle.
 */
export async function whyNoColdStart(parts: InstanceParts): Promise<string | undefined> {
  const snapshot = await queryCluster(parts, 'others', { max_ms: limits.cluster_tool_max_ms });
  const evidence = collectEvidence(parts, await parts.state.requireSession().status(), snapshot);
  const clearance = clearColdStart(evidence, parts.launch.resource, evidence.durable.generation + 1);
  return 'reason' in clearance ? clearance.reason : undefined;
}
