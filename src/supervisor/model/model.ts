// What the supervisor knows about its instance. `desired.ts` derives the node attributes from it, and `schedule.ts` the
// cluster queries. Times that end in `_at` or `_until` are monotonic.
import type { AgentError } from '../../common/error.js';
import type { Problem } from '../../common/reason-code.js';
import type { EngineState, EngineStatus } from '../../engine/messages.js';
import type { ScoreEvidence } from '../../fencing/promotion/score.js';
import type { FencingConstraint } from '../../pacemaker/fencing-constraint.js';
import type { JournalReport, OldPrimary } from '../../state/journal-attributes.js';
import type { DatedCondition } from './condition.js';
import type { TopScoreNeed } from './score-attribute.js';
import type { Phase, StatusEvidence } from './status-attribute.js';

/** `end-demote` covers the whole demote, whereas `demote` ends when the engine has given the guest up. */
export type Operation = 'promote' | 'demote' | 'end-demote' | 'stop';

/** The instance after state.json was updated. A later engine status must not reach the attributes before that file. */
export interface Observation extends ScoreEvidence, Pick<StatusEvidence, 'readiness' | 'frozen_since'> {
  readonly engine: EngineStatus | undefined;
  /** When the engine gave that answer. */
  readonly seen_at?: number | undefined;
  readonly has_copies: boolean;
  /** The value of the network attribute. Undefined while the engine reports no ports. */
  readonly links: string | undefined;
  /** The engine has failed after an early resume, and its guest is not confirmed dead. */
  readonly may_run: boolean;
  /** When the guest resumed, while Pacemaker has not promoted this instance. */
  readonly resumed_at?: number | undefined;
  /** The guest has died here, and a demote would succeed. */
  readonly is_guest_dead?: boolean;
  /** The end of a hold takes effect with the next observation, because this one may be old by then. */
  readonly is_cib_held: boolean;
}

/** A missing field has not been determined, or does not apply. */
export interface Model {
  readonly started_at: number;
  readonly phase: Phase;
  readonly failure?: AgentError;
  /** Pacemaker selects the primary right after the starts, so a start ends only with the first score. */
  readonly has_initial_score?: boolean;
  /** The operations in progress. They overlap after an action has timed out. A stop never leaves the list. */
  readonly operations: readonly Operation[];
  readonly has_promotion_failed?: boolean;
  readonly cib_held_until: number;
  readonly observation?: Observation | undefined;
  /** The node offers no score until the next observation. */
  readonly is_score_dropped?: boolean;
  /** It persists after a switchover. Two unhealthy hosts would otherwise pass the guest back and forth. */
  readonly host_warning?: string | null;
  /** The findings of `boot/next-boot.ts` and of `settings/reconnect-check.ts`. */
  readonly next_boot?: Readonly<
    Partial<Record<'start' | 'records' | 'medium' | 'peers', Problem | undefined>> & {
      /** `connections` is the engine's count at the time. A later connection disproves the finding. */
      reconnect?: (Problem & { readonly connections: number }) | undefined;
    }
  >;
  /** The ID of the resource's clone, once the supervisor has read the CIB. */
  readonly clone?: string;
  readonly top_score_need?: TopScoreNeed;
  /** The fencing constraint of this engine, while it has the guest's only copy. */
  readonly own_constraint?: FencingConstraint | undefined;
  /** The value of `max_delay` in effect. */
  readonly max_delay_ms?: number;
  /** The values of these parameters in effect. */
  readonly failover_while_busy?: boolean;
  readonly protect?: boolean;
  /** The guest is about to leave this node, so protect=false does not apply until this time. */
  readonly replica_wanted_until?: number | undefined;
  /** The generation whose replica the fencing steps are to give up for protect=false. */
  readonly unwanted_replica?: number | undefined;
  /** The generation in which the guest powered off. */
  readonly ended_generation?: number;
  /** The generation in the secondary's outdate notice. */
  readonly outdate_notice?: number | undefined;
  /** The guest waits for a sync before it moves. See `postponed-demote.ts`. */
  readonly move_wait?: 'in-demote' | 'postponed' | undefined;

  // Reports to the peers and the operator. Null deletes the attribute.
  readonly condition?: DatedCondition | null;
  readonly cause?: string | null;
  readonly hazards?: string | null;
  readonly media?: string;
  readonly last_failure?: string | null;
  readonly replaced?: string | null;
  readonly sync_points?: string | null;
  readonly witness?: string | null;
  readonly pending?: string | null;
  readonly advice?: string | null;
  readonly candidate?: string;
  readonly disk_claim?: string;
  readonly forced_boot?: string;
  readonly settings?: string;
  readonly history?: string;
  readonly guest_end?: string;
  /** See `fencing/hung-primary.ts`. */
  readonly hang_report?: string | null;
  readonly takeover_offer?: { readonly value: string; readonly until: number };
  /** It counts only while state.json refers to a journal. */
  readonly journal?: JournalReport;
  readonly old_primary?: OldPrimary;

  // Reasons to query the cluster.
  /** `waiting`: the last fencing step must be repeated. */
  readonly fencing?: 'due' | 'waiting' | undefined;
  /** The engine has not answered the last status request, or its data thread has stood still for as long. */
  readonly is_engine_hung?: boolean;
  /** A protected primary is late with its answer, or its data thread is stalled. */
  readonly is_stall_suspected?: boolean;
  readonly link_down_at?: number | undefined;
  /** The witness hears only this primary. */
  readonly is_grant_due?: boolean;
  /** When a promote gave up its wait for another node. The node offers no score meanwhile. */
  readonly blocked_at?: number | undefined;
  /** Since when the CIB has shown a pending action in each query of `busy-failover.ts`. */
  readonly busy_at?: number | undefined;
  /** The last search for an obstacle to a cold boot, and what it found. An empty instance offers no score meanwhile. */
  readonly boot_wait?:
    | { readonly at: number; readonly advice?: { readonly reason: string; readonly next_step: string } }
    | undefined;
  /** The old primary, from a promotion with the witness's grant until its fencing. */
  readonly unfenced?: { readonly node: string; readonly at: number } | undefined;
  /** When an engine failure became due for a report to Pacemaker. Null once that report is over. */
  readonly report_at?: number | null;
  /** The last progress of a pair that has arming steps left. */
  readonly arming_at?: number | undefined;
  /** While a port is not up: its last change, when the peer's ports are needed, and whether it is more than isolated. */
  readonly port_trouble?:
    { readonly at: number; readonly due: number; readonly is_fault: boolean } | undefined;
  readonly settings_changed_at?: number;
  /** A change waits for the next cold boot. */
  readonly has_pending_settings?: boolean;
  /** The last probe, until its record in the CIB is in order. */
  readonly probed_at: number | undefined;
  /** When the supervisor last noticed a change of the CIB's configuration, and the wall-clock time of Pacemaker's file. */
  readonly cib_change?: { readonly at: number; readonly mtime_ms: number };
  readonly protected_at?: number | undefined;
  /** When the history last got an event, or a reason to fetch those of the other nodes. */
  readonly history_at?: number;
}

/** A new supervisor may have missed a probe. */
export function initialModel(now: number): Model {
  return { started_at: now, phase: 'starting', operations: [], cib_held_until: 0, probed_at: now };
}

/** The engine is running and no stop is pending, so new work may start. */
export function isActive({ phase, operations }: Model): boolean {
  return phase === 'running' && !operations.includes('stop');
}

/** The engine's status, if it has the guest or a complete replica, and hears the other node of that pair. */
export function pairedEngine({ observation }: Model): EngineStatus | undefined {
  const engine = observation?.engine;
  if (engine?.state !== 'protected' && engine?.state !== 'in-sync') return undefined;
  return engine.peer.connected && !engine.peer.silent ? engine : undefined;
}

/** The instance has a replica, and does not hear its primary. */
export function isReplicaCutOff(model: Model): boolean {
  const engine = model.observation?.engine;
  if (engine?.state !== 'in-sync' || !isActive(model)) return false;
  return !engine.peer.connected || engine.peer.silent;
}

/**
 * A CIB write aborts Pacemaker's transition, and the next one starts only after a pending fence action. The promotions of
 * other VMs would wait for that.
 */
export function isCibHeld(model: Model, now: number): boolean {
  return now < model.cib_held_until && isActive(model) && !model.operations.includes('demote');
}

/** When the output was suspended. The time is unknown if the engine was already frozen at the first observation. */
export function frozenSince(
  before: Observation | undefined,
  state: EngineState | undefined,
  now: number,
): number | undefined {
  if (state !== 'frozen' || !before) return undefined;
  return before.engine?.state === 'frozen' ? before.frozen_since : now;
}
