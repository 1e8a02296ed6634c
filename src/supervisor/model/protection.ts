// Derives the protection of a running guest. The protection attribute, the monitor and `kemari status` all use this rule.
import { asProblem, type Problem } from '../../common/reason-code.js';
import type { GuestState } from '../../engine/messages.js';

export const primaryConditions = [
  'protected',
  /** The guest runs, and a replica is being built. */
  'syncing',
  /** The guest runs, but would not survive the loss of its node. */
  'unprotected',
  'frozen',
  'crashed',
  'unhealthy',
] as const;

export const NO_SECONDARY = 'no secondary is connected';

/** The reported problems of a running guest, each with its reason. */
export interface Problems {
  readonly crashed?: string | undefined;
  readonly unhealthy?: Problem | string | undefined;
  /** Why replication has stopped. */
  readonly replication?: Problem | undefined;
  /** A demote waits for the sync, or the sync cannot keep up. */
  readonly sync?: Problem | undefined;
}

export type GuestProtection =
  | { readonly name: 'protected' | 'syncing'; readonly reason: null }
  | ({ readonly name: 'syncing' | 'unprotected' | 'frozen' | 'crashed' | 'unhealthy' } & Problem);

/** Returns the most severe condition that applies, with its reason. Pure. */
export function deriveProtection(state: GuestState, problems: Problems = {}): GuestProtection {
  const { crashed, unhealthy, replication, sync } = problems;
  if (crashed !== undefined) return { name: 'crashed', reason: crashed };
  if (state === 'frozen') return { name: 'frozen', reason: 'the secondary does not respond', ...replication };
  if (unhealthy !== undefined) return { name: 'unhealthy', ...asProblem(unhealthy) };
  if (state === 'solo') return { name: 'unprotected', reason: NO_SECONDARY, ...replication };
  return state === 'syncing' && sync ? { name: state, ...sync } : { name: state, reason: null };
}
