import type { EngineRole, EngineState } from '../engine/messages.js';
import type { Decision, SoloProof } from './decide.js';

/** The results of `kemari fence-peer`. The exit codes are those of DRBD's fence-peer handlers. */
export const outcomeCode = {
  /** No guest runs on this node. DRBD treats this code as a handler failure. */
  idle: 1,
  /** The peer's replica is incomplete, so no fencing is needed. */
  inconsistent: 3,
  /** The peer has marked its replica outdated. */
  outdated: 4,
  /** The peer is neither outdated nor confirmed down. Output waits for its acknowledgement. */
  unreachable: 5,
  /** The peer runs the guest, and the local copy is killed. */
  primary: 6,
  /** The peer is stopped or fenced. A manual `stonith_admin --confirm` counts as fencing. */
  gone: 7,
} as const;

export type Outcome = keyof typeof outcomeCode;

/** Descriptions for the help and the output of `kemari fence-peer`. */
export const outcomeMeanings: Readonly<Record<Outcome, string>> = {
  idle: 'No guest runs on this node.',
  inconsistent: 'The guest already runs without a replica; no fencing is needed.',
  outdated: 'The peer marked its replica outdated; the guest runs unprotected.',
  unreachable: "The peer is not fenced; output waits for the peer's acknowledgement.",
  primary: 'The peer runs the guest; the local copy is stopped.',
  gone: 'The peer is fenced or stopped; the guest runs unprotected.',
};

const BY_PROOF: Readonly<Record<SoloProof, Outcome>> = {
  farewell: 'outdated',
  said: 'outdated',
  witness: 'outdated',
  link: 'outdated',
  fenced: 'gone',
  stopped: 'gone',
};

/** The outcome that the next step would produce, if it is the final step. Pure. */
export function expectedOutcome(decision: Decision): Outcome | undefined {
  if (decision.kind === 'give-up') return 'primary';
  return decision.kind === 'enter-solo' ? BY_PROOF[decision.proof] : undefined;
}

/**
 * @param proof the evidence on which the guest runs unprotected in this generation, if known
 * @returns undefined while a step or a wait is pending. Pure.
 */
export function outcomeOf(
  decision: Decision,
  engine: { readonly role: EngineRole; readonly state: EngineState } | undefined,
  proof: SoloProof | undefined,
): Outcome | undefined {
  const hasGuest = engine?.role === 'primary' && engine.state !== 'ended';
  const isAlone = engine?.state === 'solo' || engine?.state === 'syncing';
  switch (decision.kind) {
    case 'give-up':
      return 'primary';
    case 'nothing':
      if (!hasGuest) return 'idle';
      if (!isAlone) return 'unreachable';
      return proof === undefined ? 'inconsistent' : BY_PROOF[proof];
    default:
      return undefined;
  }
}
