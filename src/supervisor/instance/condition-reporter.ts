import { monotonic, wallClock } from '../../common/clock.js';
import { messageOf } from '../../common/error.js';
import { coded, formatCause } from '../../common/reason-code.js';
import { formatTimestamp } from '../../common/timestamp.js';
import type { EngineStatus } from '../../engine/messages.js';
import { readSpec } from '../../state/launch.js';
import { AgentWatch } from '../health/agent-watch.js';
import {
  ConditionHistory,
  attributeText,
  conditionOf,
  formatCondition,
  type DatedCondition,
} from '../model/condition.js';
import { canCheckGuest } from '../health/output-flow.js';
import type { ResourceState } from './resource-state.js';
import type { SupervisorParts } from '../cluster/parts.js';

/**
 * Tells operators whether the guest is protected, and why not. No cluster decision depends on these reports. Most are
 * written on the supervisor's tick, so that they do not delay an operation.
 */
export class ConditionReporter {
  readonly #parts: SupervisorParts;
  readonly #state: ResourceState;
  readonly #history = new ConditionHistory();
  #agent: AgentWatch | undefined;
  #logged: string | undefined;
  #crashes: number | undefined;

  constructor(parts: SupervisorParts, state: ResourceState) {
    this.#parts = parts;
    this.#state = state;
    readSpec(parts.paths).then(
      ({ machine: { guest_agent } }) => {
        if (guest_agent) this.#agent = new AgentWatch(guest_agent.socket);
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
    return this.#parts.store.isActive ? this.#history.current : undefined;
  }

  /** Updates the condition from an engine status and logs a change. */
  see(engine: EngineStatus): void {
    const { health, replica, network, isProtectionOff: is_protection_off } = this.#state;
    const network_problem = network.problem(engine) ?? undefined;
    const guest_problem =
      network_problem ?? coded('health-check', health.view(engine).sick) ?? this.#agent?.problem;
    const need = coded('need-missing', replica.problem);
    const unmet = need && { ...need, cause: replica.cause ?? need.cause };
    const unwritable = coded('directory-unwritable', this.#parts.stateStore.failure?.message);
    const replica_problem = unwritable ?? unmet ?? network_problem;
    const lacks_max_delay = !this.#parts.store.model.max_delay_ms;
    const awaits_move = this.#parts.store.model.move_wait !== undefined;
    this.#history.see(
      conditionOf({
        engine,
        guest_problem,
        replica_problem,
        is_protection_off,
        awaits_move,
        lacks_max_delay,
      }),
      wallClock(),
    );
    // The reason code goes first, because a reader queries it after the protection attribute.
    this.#parts.store.update({ cause: formatCause(this.condition?.cause) });
    const { current } = this.#history;
    const text = current && formatCondition({ ...current, since_ms: null });
    if (text !== undefined && text !== this.#logged) {
      const level = current?.name === 'protected' || current?.name === 'syncing' ? 'info' : 'warn';
      this.#parts.log[level]({ protection: text }, 'protection changed');
      // The other node must not report protection for another tick.
      if (this.condition?.name === 'unready' || this.condition?.name === 'unhealthy')
        this.#parts.store.update({ condition: this.condition });
    }
    this.#logged = text;
    this.#logCrash(engine.totals.crashes);
  }

  /** A crash that resets the guest does not change its condition. */
  #logCrash(crashes: number): void {
    if (crashes > (this.#crashes ?? crashes))
      this.#parts.log.error(`the guest panicked or its watchdog expired (crash ${crashes} on this node)`);
    this.#crashes = crashes;
  }

  /** Runs about once a second. */
  tick(): void {
    const [{ store }, { condition = null }] = [this.#parts, this];
    this.reportFailure();
    if (store.model.phase === 'starting') return;
    const isProtected = condition?.name === 'protected';
    store.update({
      condition,
      protected_at: isProtected ? (store.model.protected_at ?? monotonic()) : undefined,
    });
    if (store.isCibHeld) return;
    if (condition && condition.name !== 'unready') void this.#agent?.check(() => this.#canGuestReply());
    else this.#agent?.forget();
  }

  reportFailure(): void {
    const { store } = this.#parts;
    const { phase, failure, last_failure } = store.model;
    if (phase === 'lost' && failure && !last_failure)
      store.update({ last_failure: `${formatTimestamp(wallClock())}: ${attributeText(failure.message)}` });
  }

  /** Sets the host health warning. Null clears it. */
  noteHost(trouble: string | null): void {
    const { store, log } = this.#parts;
    if (trouble === (store.model.host_warning ?? null)) return;
    if (trouble === null) log.info('the host health warning has cleared');
    else
      log.warn({ trouble }, 'this host may be about to fail: lowering its promotion score to move the guest');
    store.update({ host_warning: trouble });
  }

  #canGuestReply(): boolean {
    const [{ health, local }, isDemoting] = [this.#state, this.#parts.store.isIn('demote')];
    return !isDemoting && local.seen?.guest === 'running' && canCheckGuest(health.view(local.seen).flow);
  }
}
