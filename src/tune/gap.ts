// Estimates how long a guest's clients wait after the loss of a node. Pure.
import type { Timers } from '../pacemaker/corosync-timers.js';

/** The time in which the witness grants a claim and the node acts on it. */
const WITNESS_MS = 1000;
/** The scheduler, the promote action and the resumption of one guest. */
const PROMOTION_MS = 600;
/** The delay that each further VM of the cluster adds to a promotion, on average. */
const PER_VM_MS = 400;
/** Pacemaker starts an instance on a spare node before it promotes the replica. */
const SPARE_START_MS = 250;
/** The CIB update with which a primary gives up its replica. */
const CONSTRAINT_MS = 300;
/** corosync-qnetd drops a failed node after 0.4 to 1.2 times the timeout. */
const VOTE_FACTOR = 0.8;

export interface GapPart {
  readonly name: 'witness' | 'detection' | 'quorum device' | 'fencing' | 'promotion' | 'fencing constraint';
  readonly ms: number;
}

export interface Gap {
  readonly total_ms: number;
  readonly parts: readonly GapPart[];
}

/** The median gap for the loss of either node. */
export interface Gaps {
  readonly primary: Gap;
  readonly secondary: Gap;
}

export interface GapInputs {
  readonly timers: Timers;
  readonly fencing_ms: number;
  readonly transition_delay_ms: number;
  /** The number of VMs in the cluster. */
  readonly vms: number;
  readonly has_spare_nodes: boolean;
  readonly is_armed: boolean;
  /** Pacemaker or a shared disk makes the promotion wait for the fencing. */
  readonly waits: boolean;
}

function sum(...all: readonly GapPart[]): Gap {
  const parts = all.filter(({ ms }) => ms > 0).map(({ name, ms }) => ({ name, ms: Math.round(ms) }));
  return { total_ms: parts.reduce((total, { ms }) => total + ms, 0), parts };
}

export function expectedGaps(inputs: GapInputs): Gaps {
  const { timers, is_armed, transition_delay_ms } = inputs;
  const detection_ms = timers.token_ms + timers.consensus_ms;
  const membership: GapPart[] = [
    { name: 'detection', ms: detection_ms },
    { name: 'quorum device', ms: VOTE_FACTOR * (timers.device_ms ?? 0) - detection_ms },
  ];
  const fencing: GapPart = { name: 'fencing', ms: inputs.fencing_ms };
  const promotion_ms =
    transition_delay_ms +
    (inputs.has_spare_nodes ? SPARE_START_MS : 0) +
    PROMOTION_MS +
    PER_VM_MS * (inputs.vms - 1);
  return {
    primary: sum(...membership, ...(is_armed && !inputs.waits ? [] : [fencing]), {
      name: 'promotion',
      ms: promotion_ms,
    }),
    secondary: is_armed
      ? sum({ name: 'witness', ms: WITNESS_MS })
      : sum(...membership, fencing, { name: 'fencing constraint', ms: CONSTRAINT_MS }),
  };
}
