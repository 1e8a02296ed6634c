// Derives the protection of a running guest. The protection attribute, the monitor and `kemari status` all use this rule.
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

/** The reported problems of a running guest, each with its reason. */
export interface Problems {
  readonly crashed?: string | undefined;
  readonly unhealthy?: string | undefined;
  /** Why replication has stopped. */
  readonly replication?: string | null | undefined;
}

export type GuestProtection =
  | { readonly name: 'protected' | 'syncing'; readonly reason: null }
  | { readonly name: 'unprotected' | 'frozen' | 'crashed' | 'unhealthy'; readonly reason: string };

/** Returns the most severe condition that applies, with its reason. Pure. */
export function deriveProtection(state: GuestState, problems: Problems = {}): GuestProtection {
  const { crashed, unhealthy, replication } = problems;
  if (crashed !== undefined) return { name: 'crashed', reason: crashed };
  if (state === 'frozen') return { name: 'frozen', reason: replication ?? 'the secondary does not respond' };
  if (unhealthy !== undefined) return { name: 'unhealthy', reason: unhealthy };
  if (state === 'solo') return { name: 'unprotected', reason: replication ?? 'no secondary is connected' };
  return { name: state, reason: null };
}

/** The reason for `unhealthy` while a checkpoint makes progress, but takes seconds. */
export const SLOW_LINK_REASON = "the sync link is too slow, and delays the guest's output by seconds";
