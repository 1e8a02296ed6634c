import type { Logger } from 'pino';
import { monotonic, wallClock } from '../../common/clock.js';
import { messageOf } from '../../common/error.js';
import { limits } from '../../common/limits.js';
import type { ResourcePaths } from '../../common/paths.js';
import type { EngineStatus } from '../../engine/messages.js';
import { deleteRecoveredEntries } from '../../pacemaker/degraded-entries.js';
import { readSpec, type Launch } from '../../state/launch.js';
import type { StateStore } from '../../state/store.js';
import { AgentWatch, pingAgent } from '../health/agent-watch.js';
import {
  ConditionHistory,
  attributeText,
  conditionOf,
  formatCondition,
  type DatedCondition,
} from '../model/condition.js';
import { RECOVERABLE_REASONS } from '../health/decide-monitor.js';
import { canCheckGuest } from '../health/output-flow.js';
import type { ResourceState } from './resource-state.js';
import type { OwnAttributes } from '../cluster/own-attributes.js';
import { formatTimestamp } from '../model/status-attribute.js';

export interface ReporterParts {
  readonly launch: Launch;
  readonly paths: ResourcePaths;
  readonly stateStore: StateStore;
  readonly attributes: OwnAttributes;
  readonly log: Logger;
}

/**
 * Tells operators whether the guest is protected, and why not. No cluster decision depends on these reports. Most are
 * written on the supervisor's tick, so that they do not delay an operation.
 */
export class ConditionReporter {
  readonly #parts: ReporterParts;
  readonly #state: ResourceState;
  readonly #history = new ConditionHistory();
  #agent: AgentWatch | undefined;
  #logged: string | undefined;
  #crashes: number | undefined;
  #hasReportedFailure = false;
  /** The monotonic time of the next search for degraded entries, while the guest is protected. */
  #cleanupAt: number | undefined;

  constructor(parts: ReporterParts, state: ResourceState) {
    this.#parts = parts;
    this.#state = state;
    readSpec(parts.paths).then(
      ({ machine: { guest_agent } }) => {
        if (guest_agent) this.#agent = new AgentWatch(() => pingAgent(guest_agent.socket));
      },
      (error: unknown) => {
        parts.log.warn(
          { error: messageOf(error) },
          'failed to read engine.json; the guest agent is not checked',
        );
      },
    );
  }

  /** The condition at the last engine status. */
  get condition(): DatedCondition | undefined {
    return this.#state.isActive ? this.#history.current : undefined;
  }

  /** Updates the condition from an engine status and logs a change. */
  see(engine: EngineStatus): void {
    const { health, replica } = this.#state;
    const guest_problem = replica.networkProblem ?? health.view(engine).sick ?? this.#agent?.problem;
    const replica_problem =
      this.#parts.stateStore.failure?.message ?? replica.problem ?? replica.networkProblem;
    this.#history.see(conditionOf({ engine, guest_problem, replica_problem }), wallClock());
    const { current } = this.#history;
    const text = current && formatCondition({ ...current, since_ms: null });
    if (text !== undefined && text !== this.#logged) {
      const level = current?.name === 'protected' || current?.name === 'syncing' ? 'info' : 'warn';
      this.#parts.log[level]({ protection: text }, 'protection changed');
      // The other node must not report protection for another tick.
      if (
        (current?.name === 'unready' || current?.name === 'unhealthy') &&
        this.#state.isActive &&
        !this.#state.isCibHeld
      )
        this.#parts.attributes.of.protection.want(formatCondition(current));
    }
    this.#logged = text;
    this.#logCrash(engine.totals?.crashes ?? 0);
  }

  /** A crash that resets the guest does not change its condition. */
  #logCrash(crashes: number): void {
    if (crashes > (this.#crashes ?? crashes))
      this.#parts.log.error(`the guest panicked or its watchdog expired (crash ${crashes} on this node)`);
    this.#crashes = crashes;
  }

  /** Runs about once a second. */
  tick(): void {
    this.#reportFailure();
    if (this.#state.phase === 'starting' || this.#state.isCibHeld) return;
    const { condition } = this;
    this.#parts.attributes.of.protection.want(condition ? formatCondition(condition) : null);
    if (condition && condition.name !== 'unready') void this.#agent?.check(() => this.#canGuestReply());
    else this.#agent?.forget();
    this.#deleteDegradedEntries(condition?.name === 'protected');
  }

  /** A probe follows `pcs resource cleanup`, which acknowledges the last failure. */
  noteProbe(): void {
    if (this.#state.phase === 'running') this.#parts.attributes.of.last_failure.want(null);
  }

  /** Deletes the protection attribute when the instance stops. Waits a limited time. */
  async withdraw(): Promise<void> {
    const { protection, last_failure } = this.#parts.attributes.of;
    this.#reportFailure();
    protection.want(null);
    await Promise.all([protection, last_failure].map((one) => one.settle(limits.cluster_tool_ms)));
  }

  #reportFailure(): void {
    const { phase, failure } = this.#state;
    if (phase !== 'lost' || !failure || this.#hasReportedFailure) return;
    this.#hasReportedFailure = true;
    this.#parts.attributes.of.last_failure.want(
      `${formatTimestamp(wallClock())}: ${attributeText(failure.message)}`,
    );
  }

  #canGuestReply(): boolean {
    const { health, local, isDemoting } = this.#state;
    return !isDemoting && local.seen?.guest === 'running' && canCheckGuest(health.view(local.seen).flow);
  }

  /** Repeats the search, because a node restores its operation history when a new DC is elected. */
  #deleteDegradedEntries(isProtected: boolean): void {
    const now = monotonic();
    this.#cleanupAt = isProtected ? (this.#cleanupAt ?? now + limits.degraded_settle_ms) : undefined;
    if (this.#cleanupAt === undefined || now < this.#cleanupAt || this.#state.isDemoting) return;
    this.#cleanupAt = now + limits.degraded_check_ms;
    const { launch, log } = this.#parts;
    deleteRecoveredEntries(launch.resource, RECOVERABLE_REASONS).catch((error: unknown) => {
      log.debug({ error: messageOf(error) }, 'failed to delete the degraded monitor entries');
    });
  }
}
