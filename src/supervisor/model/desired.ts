import { limits } from '../../common/limits.js';
import type { AttributeKey } from '../../common/node-attributes.js';
import { runsGuest } from '../../engine/messages.js';
import { isComplete } from '../../fencing/decide.js';
import { decideScore } from '../../fencing/promotion/score.js';
import { formatNodeState } from '../../state/attribute.js';
import { formatCondition } from './condition.js';
import { isActive, isCibHeld, isReplicaCutOff, pairedEngine, type Model, type Observation } from './model.js';
import { BANNED, offeredScore, scoreAttributeValue } from './score-attribute.js';
import { statusAttributeValue } from './status-attribute.js';

/** Null deletes an attribute. Undefined leaves it as it is. */
export type AttributeValues = { readonly [Key in AttributeKey]?: string | null | undefined };

/**
 * Derives this node's attributes. The writes start in the order of the keys, so the score comes first. Pure.
 * @param score the last score that this function has derived
 */
export function desiredAttributes(model: Model, score: string | null, now: number): AttributeValues {
  const { phase, observation: seen, condition, takeover_offer: offer } = model;
  const { last_failure, replaced, witness, advice, candidate, forced_boot, settings, disk_claim } = model;
  const isHeld = isCibHeld(model, now);
  const protection = model.operations.includes('stop') ? null : condition && formatCondition(condition);
  const reports = {
    cause: isActive(model) ? model.cause : model.cause && null,
    hazards: isActive(model) ? model.hazards : model.hazards && null,
    media: isActive(model) ? model.media : model.media && null,
    protection: isHeld ? undefined : protection,
    ...journalAttributes(model),
    sync_points: model.sync_points,
    history: model.history,
    guest_end: model.guest_end,
    host_warning: isActive(model) ? model.host_warning : model.host_warning && null,
    pending: isActive(model) ? model.pending : model.pending && null,
    silent_link: witness === undefined ? undefined : silentLink(model, isHeld),
    hang_report: isActive(model) ? model.hang_report : model.hang_report && null,
    takeover_offer: offer && (now < offer.until && isReplicaCutOff(model) ? offer.value : null),
    ...{ last_failure, replaced, witness, advice, candidate, forced_boot, settings, disk_claim },
  };
  // state.json may still change, so the stop action publishes the node state afterwards.
  // A replaced disk stays published. Otherwise a ban of this node would let a peer boot the previous guest.
  if (phase === 'stopping') {
    const deleted = { score: null, node_state: null, generation: null, status: null, clock: null };
    return { ...deleted, ...reports, advice: null, network: seen?.links && null, dead_guest: null };
  }
  if (!seen) return { score: phase === 'lost' || model.is_score_dropped ? null : undefined, ...reports };
  const { engine, durable, readiness, frozen_since } = seen;
  // An early resume is not in the operation history. Its replica must not be promoted before the guest is dead.
  const runs = seen.may_run || runsGuest(engine?.state);
  const role = runs ? 'primary' : engine && isComplete(engine) ? 'replica' : 'secondary';
  const mayWrite = !isHeld && !seen.is_cib_held;
  const offset_s = engine?.state === 'in-sync' ? (engine.clock_offset_s ?? 0) : 0;
  return {
    score: desiredScore(model, seen, score, mayWrite),
    ...(engine && seen.has_copies && { inconsistency: engine.half_copies ? 'true' : null }),
    node_state: formatNodeState(durable, role, seen.blank_disks, seen),
    dead_guest: seen.is_guest_dead ? String(durable.generation) : undefined,
    network: seen.links,
    clock: Math.abs(offset_s) < limits.clock_offset_s ? null : String(offset_s),
    ...(mayWrite && {
      generation: engine && role !== 'secondary' ? String(engine.generation) : null,
      status: statusAttributeValue({ phase, engine, sync: durable.sync, readiness, frozen_since }),
    }),
    ...reports,
  };
}

function journalAttributes({ observation, journal, old_primary }: Model): AttributeValues {
  const isGone = observation !== undefined && observation.durable.journal === undefined;
  return {
    journal: isGone ? null : journal && JSON.stringify(journal),
    old_primary: old_primary && JSON.stringify(old_primary),
  };
}

/** During a hold, the deletion waits unless the link works again. Its process would delay the promotions of other VMs. */
function silentLink(model: Model, isHeld: boolean): string | null | undefined {
  const engine = model.observation?.engine;
  const isSilent = isActive(model) && engine?.state === 'in-sync' && engine.peer.silent;
  if (isSilent) return String(engine.generation);
  return isHeld && !pairedEngine(model) ? undefined : null;
}

function desiredScore(
  { phase, is_score_dropped, host_warning, blocked_at, boot_wait, top_score_need = 'none' }: Model,
  seen: Observation,
  score: string | null,
  mayWrite: boolean,
): string | null | undefined {
  if (is_score_dropped) return null;
  // The constraint would outweigh a missing score, and Pacemaker would restart this instance before it fails over.
  if (phase === 'lost' && top_score_need === 'urgent') return BANNED;
  const state = seen.engine?.state;
  const is_blocked = blocked_at !== undefined || (state === 'empty' && boot_wait !== undefined);
  const liftsBan = state === 'in-sync' ? offeredScore(score) === null : score === BANNED && runsGuest(state);
  // These changes keep the only copy running or promotable, or let Pacemaker fence. They do not wait for a hold.
  if (!mayWrite && top_score_need !== 'urgent' && !liftsBan && !is_blocked) return undefined;
  const host_trouble = seen.host_trouble === true || typeof host_warning === 'string';
  const rank = decideScore({ ...seen, host_trouble, is_blocked, ...(!mayWrite && { network: 'none' }) });
  return scoreAttributeValue(rank, state, top_score_need !== 'none');
}
