// Decides whether a loss on the tuned cluster is one of the prices that `kemari tune` prints. Pure.
import type { Fault, NodeRole, Scenario } from './scenario.js';

/** Corosync's token and consensus after `kemari tune --apply`. */
const DETECTION_MS = 2200;

export interface Outcome {
  /** `cluster`: the guest still answers on its connection, but the cluster does not return to its steady state. */
  readonly lost?: { readonly what: 'guest' | 'connection' | 'cluster'; readonly error: Error };
  /** The cluster is in its steady state again. */
  readonly is_ready: boolean;
  readonly gap_ms: number;
  readonly fenced: readonly string[];
  /** The role of the node that ran an unprotected guest, if that node was fenced. */
  readonly fenced_only_copy: NodeRole | undefined;
  /** A node has waited because it had lost its peer and the witness together. */
  readonly waited_for_witness: boolean;
}

/** Whether one of two nodes stalls, or loses both its peer and the quorum device. */
function silences(fault: Fault, node: NodeRole): boolean {
  if (fault.kind !== 'partition') return fault.kind === 'stall' && fault.machine === node;
  return fault.groups.some((group) => !group.includes(node) && group.length === 2);
}

/** Only three of four nodes have quorum without the host of the witness. */
function partsQuorumFromWitness(fault: Fault): boolean {
  if (fault.kind !== 'partition' || !fault.groups.flat().includes('device host')) return false;
  return fault.groups.some((group) => group.length === 3 && !group.includes('device host'));
}

/** @returns the printed price that covers the loss */
export function priceOf({ fault }: Pick<Scenario, 'fault'>, outcome: Outcome): string | undefined {
  const { lost, fenced_only_copy: node, waited_for_witness } = outcome;
  if (lost?.what === 'guest' && node && silences(fault, node) && fault.holds_ms > DETECTION_MS)
    return 'the node of an unprotected guest stalled for longer than the detection time';
  if (lost?.what === 'connection' && waited_for_witness && partsQuorumFromWitness(fault))
    return 'the witness and a node failed together';
  return undefined;
}

const SEVERITY = [undefined, 'cluster', 'connection', 'guest'] as const;

/** Whether the tuned cluster has lost something that the untuned one has kept. */
export function isWorse(tuned: Pick<Outcome, 'lost'>, untuned: Pick<Outcome, 'lost'>): boolean {
  return SEVERITY.indexOf(tuned.lost?.what) > SEVERITY.indexOf(untuned.lost?.what);
}
