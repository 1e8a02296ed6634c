// Decides whether a loss on the tuned cluster is one of the prices that `kemari tune` prints. Pure.
import type { Scenario } from './scenario.js';

/** Corosync's token and consensus after `kemari tune --apply`. */
const DETECTION_MS = 2200;

export interface Outcome {
  /** `cluster`: the guest still answers on its connection, but the cluster does not return to its steady state. */
  readonly lost?: { readonly what: 'guest' | 'connection' | 'cluster'; readonly error: Error };
  /** The cluster is in its steady state again. */
  readonly is_ready: boolean;
  readonly gap_ms: number;
  readonly fenced: readonly string[];
  /** The fault isolated or stalled the node of an unprotected guest, and that node was fenced. */
  readonly was_only_copy_fenced: boolean;
  /** A node has waited because it had lost its peer and the witness together. */
  readonly waited_for_witness: boolean;
}

/** @returns the printed price that covers the loss */
export function priceOf({ fault }: Pick<Scenario, 'fault'>, outcome: Outcome): string | undefined {
  const isStall = (fault.kind === 'stall' || fault.kind === 'partition') && fault.holds_ms > DETECTION_MS;
  if (outcome.lost?.what === 'guest' && isStall && outcome.was_only_copy_fenced)
    return 'the node of an unprotected guest stalled for longer than the detection time';
  if (outcome.lost?.what === 'connection' && outcome.waited_for_witness)
    return 'the witness and a node failed together';
  return undefined;
}

const SEVERITY = [undefined, 'cluster', 'connection', 'guest'] as const;

/** Whether the tuned cluster has lost something that the untuned one has kept. */
export function isWorse(tuned: Pick<Outcome, 'lost'>, untuned: Pick<Outcome, 'lost'>): boolean {
  return SEVERITY.indexOf(tuned.lost?.what) > SEVERITY.indexOf(untuned.lost?.what);
}
