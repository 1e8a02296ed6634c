// What a witness changes in the fencing decisions. `arming.ts` decides whether a node uses one. Pure.
//
// No fencing constraint follows a grant. The secondary cannot be promoted without the grant, so the constraint would add
// nothing. Any CIB write also aborts Pacemaker's transition, and the next one waits for the fence action.
import type { ClusterView } from '../pacemaker/cluster-view.js';
import type { EngineEvidence, Evidence } from './evidence.js';
import { whyFencingIsUnreliable } from './proof.js';

/** Whether a primary may ask for the grant as its only proof. A spent grant bars the replica, so the primary must be fit. */
export function mayContinueEarly({
  engine,
  durable,
  witness,
}: Pick<Evidence, 'engine' | 'durable' | 'witness'>): boolean {
  if (!witness?.is_armed || !durable.writable || !engine || engine.disks_stalled) return false;
  return (engine.state === 'protected' || engine.state === 'frozen') && (engine.silent || !engine.connected);
}

/**
 * Whether only the sync link has failed, so that the primary may ask for the grant although the witness hears both nodes.
 * The grant would cost the guest if the cluster had split.
 */
export function hasOnlyLinkFailed(evidence: Evidence): boolean {
  const { me, witness, cluster, quorate, is_silence_mutual } = evidence;
  if (!is_silence_mutual || !witness || witness.refusal !== undefined || !mayContinueEarly(evidence))
    return false;
  const areOnline = [me, witness.peer].every((node) => cluster?.nodes.get(node)?.membership === 'online');
  return areOnline && quorate && cluster?.quorate === true;
}

/**
 * The lost primary whose fencing the grant can replace in a promotion. Without acks it releases no new output, but it may
 * still write an acknowledged epoch to a shared disk.
 */
export function replaceableFencing(
  { witness }: Evidence,
  engine: EngineEvidence,
  cluster: ClusterView,
): string | undefined {
  if (!witness?.is_armed || witness.hears_peer || witness.waits_for_fencing) return undefined;
  if (engine.state !== 'in-sync' || engine.role_reversal) return undefined;
  const isFencingDue =
    cluster.nodes.get(witness.peer)?.awaits_fencing === true &&
    whyFencingIsUnreliable(cluster, false) === undefined;
  return isFencingDue ? witness.peer : undefined;
}

/**
 * The peer, if it has started a later generation with the grant. No fencing constraint records that. A peer with a copy in
 * memory may only have prepared that generation.
 */
export function grantHolder({ witness, others }: Evidence, engine: EngineEvidence): string | undefined {
  const other = witness && others.get(witness.peer);
  const isLater = other !== undefined && other.generation > engine.generation && !other.has_copy;
  return isLater && !engine.role_reversal && engine.state !== 'handed-over' ? witness?.peer : undefined;
}
