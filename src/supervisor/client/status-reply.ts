import type { ErrorCode } from '../../common/error.js';
import type { ReportedEngineStatus } from '../../engine/messages.js';
import type { NodeState } from '../../state/attribute.js';
import type { DurableState } from '../../state/durable-state.js';
import type { WitnessStatus } from '../../state/witness-attribute.js';
import type { Phase, Readiness } from '../model/status-attribute.js';
import type { DatedCondition } from '../model/condition.js';
import type { Flow } from '../health/output-flow.js';

/** The supervisor's reply to `status`. `kemari status --json` prints these fields, so their names are public. */
export interface StatusReply {
  readonly phase: Phase;
  readonly resource: string;
  readonly node: string;
  readonly peers: readonly string[];
  /** See `MonitorVerdict`. */
  readonly monitor: {
    readonly code: number;
    readonly recurring: number;
    readonly first: number;
    readonly reason: string | null;
  };
  readonly failure: { readonly code: ErrorCode; readonly message: string } | null;
  readonly condition: DatedCondition | null;
  /** Why the last health check failed, if it did. */
  readonly sick: string | null;
  readonly flow: Flow;
  readonly promotion_score: string | null;
  /** The host health warning. */
  readonly host_trouble: string | null;
  /** Whether this host has what a promotion needs. Absent unless it has a complete replica. */
  readonly readiness?: Readiness;
  /** What the guest would lack after a successful promotion on this node. */
  readonly replica_warning?: string;
  /** When the output was suspended, in Unix milliseconds. */
  readonly frozen_since_ms: number | null;
  /** The contents of state.json. */
  readonly durable: DurableState | null;
  /** The node state attribute of each peer. */
  readonly peer_disks: Readonly<Record<string, NodeState | null>>;
  readonly engine: ReportedEngineStatus | null;
  /** The instance must restart to apply a parameter change or an edited domain XML. */
  readonly restart_due: boolean;
  /** Absent without the parameter witness. */
  readonly witness?: WitnessStatus;
}
