import { monotonic } from '../common/clock.js';
import type { EngineStatus } from '../engine/messages.js';
import { messageOf } from '../common/error.js';
import { exitCode } from '../pacemaker/exit-codes.js';
import type { ShutdownMode } from '../engine/power-off.js';
import type { StatusReply } from './client/status-reply.js';
import { decideMonitor, type MonitorVerdict } from './health/decide-monitor.js';
import { Demoter } from './operations/demote.js';
import { describe } from './status.js';
import type { SessionOwner } from './process/engine-session.js';
import { ConditionReporter } from './instance/condition-reporter.js';
import { isSoleCopy } from './model/score-attribute.js';
import { SchedulerGuard } from './cluster/scheduler-guard.js';
import { FencingCoordinator } from './fencing/fencing-coordinator.js';
import { bounded } from '../common/bounded.js';
import { limits } from '../common/limits.js';
import type { LogLevel } from '../common/log-level.js';
import type { Tuning } from '../common/tuning.js';
import { SettingsReconciler } from './settings/settings-reconciler.js';
import { Promoter, type Promoted } from './operations/promote.js';
import { ResourceState, type SupervisorParts } from './instance/resource-state.js';
import { SigtermWatch } from './operations/sigterm.js';
import { Stopper } from './operations/stop.js';
import { WitnessCoordinator } from './witness/witness-coordinator.js';

/**
 * Dispatches the requests, engine events and timer ticks of one resource on one node. Calls go one way:
 *
 *   Supervisor ──► Promoter, Demoter, Stopper ──► FencingCoordinator ──► WitnessCoordinator ──► ResourceState
 */
export class Supervisor {
  readonly #parts: SupervisorParts;
  readonly #state: ResourceState;
  readonly #coordinator: FencingCoordinator;
  readonly #witness: WitnessCoordinator;
  readonly #reporter: ConditionReporter;
  readonly #guard: SchedulerGuard;
  readonly #promoter: Promoter;
  readonly #demoter: Demoter;
  readonly #stopper: Stopper;
  readonly #sigterm: SigtermWatch;
  readonly #settings: SettingsReconciler;
  /** Why the agent of an earlier release could not apply the last parameter change. */
  #reloadError: string | undefined;

  readonly #owner: SessionOwner = {
    onEvent: (event) => {
      this.#onEvent(event);
    },
    onLost: (reason) => {
      this.#state.abandon(reason);
    },
  };

  constructor(parts: SupervisorParts) {
    this.#parts = parts;
    this.#state = new ResourceState(parts, (engine) => {
      if (this.#coordinator.isNeeded(engine)) void this.#coordinator.watch();
      this.#reporter.see(engine);
      if (engine.state === 'empty') void this.#settings.checkDomain();
      this.#witness.poke();
    });
    this.#witness = new WitnessCoordinator(parts, this.#state, () => this.#coordinator.continueEarly());
    this.#reporter = new ConditionReporter(parts, this.#state);
    this.#guard = new SchedulerGuard(parts.launch, parts.log, (need) => {
      this.#state.publisher.noteConstraints(need);
    });
    this.#coordinator = new FencingCoordinator(
      parts.launch,
      parts.stateStore,
      parts.log,
      this.#state,
      this.#witness,
    );
    this.#promoter = new Promoter(parts, this.#state, this.#coordinator, this.#witness);
    this.#demoter = new Demoter(parts, this.#state, this.#coordinator);
    this.#settings = new SettingsReconciler(parts, this.#state, (values) => this.#witness.configure(values));
    this.#stopper = new Stopper(parts, this.#state, this.#coordinator);
    this.#sigterm = new SigtermWatch(parts, this.#state, this.#coordinator, (shutdownMs, mode) =>
      this.stop(shutdownMs, mode),
    );
  }

  /** See {@link ResourceState.boot}. */
  async boot(): Promise<void> {
    await this.#state.boot(this.#owner);
    void this.#settings.reconcile();
  }

  /** Runs about once a second. The refresh is skipped while the queue is busy. */
  tick(): void {
    this.#reporter.tick();
    this.#witness.poke();
    if (this.#state.phase === 'lost') void this.#coordinator.watch();
    if (this.#state.phase !== 'running') return;
    if (!this.#promoter.isInProgress) this.#settings.tick();
    if (this.#state.earlyResume.hasTimedOut) this.#parkUnpromoted();
    // A demote occupies the queue and may be waiting for these steps.
    if (this.#state.isDemoting) {
      this.#persistSoon();
      void this.#coordinator.watch();
    }
    if (this.#state.isActive && this.#state.queue.idle && !this.#state.isCibHeld)
      this.#guard.tick(isSoleCopy(this.#state.local.seen?.state));
    if (this.#state.queue.idle) this.#state.refreshSoon();
    // A hung state write blocks the queue, so remove the score from here. Keep it for a promotion that may still succeed.
    else if (!this.#parts.stateStore.writable && !this.#promoter.isInProgress) this.#state.publish();
  }

  async status(): Promise<StatusReply> {
    const { session } = this.#state.local;
    let engine: EngineStatus | undefined;
    let statusError: string | undefined;
    if (session && ['starting', 'running', 'stopping'].includes(this.#state.phase)) {
      try {
        engine = await session.status();
      } catch (error) {
        statusError = messageOf(error);
      }
    }
    return describe(this.#parts, this.#state, {
      phase: this.#state.reportedPhase,
      engine,
      verdict: this.#verdict(engine, statusError),
      failure: this.#state.failure,
      condition: this.#reporter.condition,
      restart_due: this.#settings.isRestartDue,
      witness: this.#witness.armer.status,
    });
  }

  /** Reports the fencing evidence and the next step. */
  async fencing(): ReturnType<FencingCoordinator['explain']> {
    const explanation = await this.#coordinator.explain();
    // A node without an engine has no cold-start decision to explain.
    const boot = await this.#promoter.explainColdStart().catch(() => undefined);
    return boot === undefined ? explanation : { ...explanation, seen: [...explanation.seen, boot] };
  }

  /**
   * Queries QEMU's run state.
   * @throws AgentError refused if QEMU has stopped the guest permanently, or another code if the query failed
   */
  check(timeoutMs: number): Promise<void> {
    return this.#state.requireSession().checkGuest(timeoutMs);
  }

  /** Runs before a probe is answered. Restores attributes that a Pacemaker restart may have dropped. */
  async republish(): Promise<void> {
    this.#reporter.noteProbe();
    const isRunning = this.#verdict(this.#state.local.seen, undefined).code !== exitCode.not_running;
    await Promise.all([this.#parts.attributes.restore(), isRunning && this.#guard.prepareProbe()]);
  }

  /** Records the result of a guest health check: the failure reason, or null if it passed. */
  noteHealth(sick: string | null): void {
    this.#state.health.note(sick);
  }

  /** Sets the host health warning. Null clears it. */
  noteHost(trouble: string | null): void {
    this.#state.publisher.noteHost(trouble);
    this.#state.refreshSoon();
  }

  async promote(timeoutMs: number): Promise<Promoted> {
    // Before a boot, let the engine learn which peers have other cold-boot parameters or an outdated domain XML.
    if (this.#state.local.seen?.state === 'empty')
      await bounded('applying the settings', this.#settings.reconcile(), limits.cluster_tool_ms).catch(
        () => undefined,
      );
    return await this.#promoter.promote(timeoutMs);
  }

  /** Applies the choice of `kemari force-boot`. */
  forceBoot(): Promise<void> {
    return this.#state.queue.run(async () => {
      await this.#state.bootWatch.force(await this.#state.requireSession().status());
      await this.#state.publishScore();
    });
  }

  /** See {@link WitnessCoordinator.disarm}. */
  disarm(force: boolean): Promise<boolean> {
    return this.#witness.disarm(force);
  }

  /** See {@link WitnessCoordinator.discardReplica}. */
  async discardReplica(): Promise<void> {
    await this.#witness.discardReplica();
    this.#state.refreshSoon();
  }

  /** @param shutdownMs the graceful shutdown timeout for an unhealthy guest, which is not switched over */
  demote(timeoutMs: number, shutdownMs: number, mode: ShutdownMode): Promise<void> {
    const now = monotonic();
    return this.#demoter.demote({ mode, shutdown: now + shutdownMs, end: now + timeoutMs });
  }

  /** Records why a parameter change could not be applied. */
  noteReloadError(why: string): void {
    this.#reloadError = why;
    this.#parts.log.error(why);
  }

  /** @returns why a recorded parameter value is not in effect */
  async applyParameters(): Promise<string | undefined> {
    this.#reloadError = undefined;
    await this.#settings.reconcile();
    return this.#settings.rejection;
  }

  async reload(tuning: Tuning, level: LogLevel): Promise<void> {
    await this.#settings.setTuning(tuning, level);
    this.#reloadError = undefined;
  }

  /** See {@link Stopper.stop}. */
  async stop(shutdownMs: number, mode: ShutdownMode): Promise<void> {
    // The reporter comes first, because the stop replaces the phase that tells of a failure.
    await Promise.all([this.#reporter.withdraw(), this.#stopper.stop(shutdownMs, mode)]);
    await this.#witness.withdraw();
  }

  /** See {@link SigtermWatch.check}. */
  checkSigterm(): Promise<boolean> {
    return this.#sigterm.check();
  }

  #onEvent(event: Parameters<SessionOwner['onEvent']>[0]): void {
    this.#parts.log.info({ event }, 'engine event');
    if (event.event === 'state') this.#state.health.see(event);
    if (event.event === 'state' && event.state === 'handed-over') this.#resumeEarly();
    if (event.event === 'peer-outdated') this.#coordinator.noteOutdateNotice(event.generation);
    if (event.event === 'guest-ended') this.#demoter.noteEnded(event.generation);
    if (event.event === 'fatal') {
      if (event.disks_refuse) this.#state.local.noteWritesSettled();
      return;
    }
    if (this.#state.isDemoting) this.#persistSoon();
    this.#state.refreshSoon();
    if (event.event !== 'state' || event.state === 'frozen') void this.#coordinator.watch();
  }

  #resumeEarly(): void {
    this.#state.enqueue(async () => {
      const { session } = this.#state.local;
      if (this.#state.isActive && session)
        await this.#state.earlyResume.begin(session, () => this.#state.local.record());
    });
  }

  /** Pauses a guest whose promote did not arrive in time. A later promote can still resume it. */
  #parkUnpromoted(): void {
    this.#state.enqueue(async () => {
      if (this.#state.phase !== 'running' || !this.#state.earlyResume.hasTimedOut) return;
      const outcome = await this.#state.requireSession().demote(1);
      this.#parts.log.warn({ outcome }, 'no promote followed the switchover; paused the guest');
      await this.#state.refresh();
    });
  }

  /** Persists the engine state during a demote, which may be waiting for a new replica to be admitted. */
  #persistSoon(): void {
    const { session } = this.#state.local;
    if (!session) return;
    void this.#state
      .exclusively(async () => this.#state.persist(session, await session.status()))
      .catch((error: unknown) => {
        this.#parts.log.warn(messageOf(error));
      });
  }

  #verdict(engine: EngineStatus | undefined, statusError: string | undefined): MonitorVerdict {
    return decideMonitor({
      resource: this.#parts.launch.resource,
      phase: this.#state.phase,
      engine,
      was_promoted: this.#state.local.wasPromoted,
      promotion_pending: this.#state.earlyResume.isPending,
      is_demoted: this.#state.local.isDemoted,
      sync: this.#parts.stateStore.durable?.sync,
      is_cib_held: this.#state.isCibHeld,
      report_due: this.#state.isReportDue,
      unheeded: this.#reloadError ?? this.#settings.rejection,
      failure: this.#state.failure?.message ?? statusError,
      survivor: this.#state.domainError?.message,
    });
  }
}
