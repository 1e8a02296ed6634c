import type { EngineState } from '../../engine/messages.js';
import { YIELDING_SCORE, type Score } from '../../fencing/promotion/score.js';

export const BANNED = '-INFINITY';

/** Pacemaker's INFINITY. No constraint outweighs it, and a tie goes to the current node and the current role. */
const TOP_SCORE = '1000000';

/** Whether the guest's only copy needs the top score. `urgent`: a constraint for the Promoted role exists already. */
export type TopScoreNeed = 'none' | 'precaution' | 'urgent';

/** Whether a stop of this instance would end the guest, because no replica is known to be usable. */
export function isSoleCopy(state: EngineState | undefined): boolean {
  return state === 'solo' || state === 'syncing' || state === 'frozen' || state === 'parked';
}

/**
 * The value of the score attribute, or null to delete it. Pure.
 *
 * A location constraint, such as that of a move, outweighs a missing score. Pacemaker would demote the running guest for
 * a promotion that must fail. Only -INFINITY overrides every constraint.
 * @param needsTopScore a constraint could outweigh the usual score of the guest's only copy
 */
export function scoreAttributeValue(
  score: Score,
  state: EngineState | undefined,
  needsTopScore = false,
): string | null {
  if (score !== null) return needsTopScore && isSoleCopy(state) ? TOP_SCORE : String(score);
  return state === undefined || state === 'ended' ? null : BANNED;
}

/** The score in a value of the score attribute, or null if the value does not offer a promotion. */
export function offeredScore(value: string | null): string | null {
  return value === BANNED ? null : value;
}

/** Whether a primary with this value of the score attribute asks for a move. */
export function isYielding(value: string | undefined): boolean {
  return value === String(YIELDING_SCORE) || value === BANNED;
}
