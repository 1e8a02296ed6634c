import type { EngineRole, EngineState } from '../engine/messages.js';
import type { Decision, SoloProof } from './decide.js';

/** How an attempt to go on without the other node ended: the exit codes of DRBD's fence-peer handlers. */
export const outcomeCode = {
  /** Nobody here is to go on: to DRBD a handler that has failed. */
  idle: 1,
  /** Its replica is not complete: nothing is to be fenced. */
  inconsistent: 3,
  /** It has said that it is outdated. */
  outdated: 4,
  /** Neither is there a word nor proof, or none is needed: outputs wait for the other node's acknowledgement. */
  unreachable: 5,
  /** It goes on with the guest: ours is ended. */
  primary: 6,
  /** Nothing of it runs: fenced, also by the word of a person (stonith_admin --confirm), or stopped. */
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
  fenced: 'gone',
  stopped: 'gone',
};

/** How it would end with the step that is next; undefined: nobody knows yet. Pure. */
export function prospectOf(decision: Decision): Outcome | undefined {
  if (decision.kind === 'give-up') return 'primary';
  return decision.kind === 'enter-solo' ? BY_PROOF[decision.proof] : undefined;
}

/**
 * @param proof what the guest has gone on with in this generation, if that is known
 * @returns undefined: there is a next step, or something is waited for. Pure.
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
