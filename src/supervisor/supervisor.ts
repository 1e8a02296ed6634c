import { bounded } from '../common/bounded.js';
import { monotonic } from '../common/clock.js';
import { messageOf } from '../common/error.js';
import { limits } from '../common/limits.js';
import type { EngineEvent, EngineStatus } from '../engine/messages.js';
import { deleteRecoveredEntries } from '../pacemaker/workarounds/degraded-entries.js';
import { exitCode } from '../pacemaker/exit-codes.js';
import { cibConfiguration } from '../pacemaker/tools.js';
import { readSpec } from '../state/launch.js';
import { pendingChanges } from '../state/pending-changes.js';
import { MediaWatch } from './boot/media-watch.js';
import { NextBoot } from './boot/next-boot.js';
import type { SupervisorRequest } from './client/protocol.js';
import type { StatusReply } from './client/status-reply.js';
import { checkCibSettings, watchCibFile } from './cluster/cib-settings.js';
import type { SupervisorParts } from './cluster/parts.js';
import { checkProbeRecord, prepareProbe } from './cluster/scheduler-guard.js';
import { HungPrimary } from './fencing/end-hung-primary.js';
import { endHungReplica } from './fencing/end-hung-replica.js';
import { FencingCoordinator } from './fencing/fencing-coordinator.js';
import { mergeJournal } from './fencing/merge-journal.js';
import { TakeoverOffer } from './fencing/offer-takeover.js';
import { whyNoColdStart } from './fencing/promotion-checks.js';
import { FileSystemFreeze, requireFreezable } from './freeze/file-system-freeze.js';
import { thawAttributes } from './freeze/thaw-reminder.js';
import { decideMonitor, RECOVERABLE_REASONS, type MonitorVerdict } from './health/decide-monitor.js';
import { HistoryKeeper } from './history/history-keeper.js';
import { ConditionReporter } from './instance/condition-reporter.js';
import { HazardReporter } from './instance/hazard-reporter.js';
import type { InstanceParts } from './fencing/instance-parts.js';
import { ResourceState } from './instance/resource-state.js';
import { JournalRecovery } from './journal/journal-recovery.js';
import { runLoop } from './loop.js';
import { PeerAvoider } from './operations/avoid-peer.js';
import { BusyFailover } from './operations/busy-failover.js';
import { Demoter } from './operations/demote.js';
import { Promoter } from './operations/promote.js';
import { SigtermWatch } from './operations/sigterm.js';
import { Stopper } from './operations/stop.js';
import { SettingsReconciler } from './settings/settings-reconciler.js';
import { describe } from './status.js';
import { WitnessCoordinator } from './witness/witness-coordinator.js';

/** Dispatches the requests, the events and the scheduled jobs of one resource on one node. */
export class Supervisor {
  readonly sigterm: SigtermWatch;
  readonly #parts: SupervisorParts;
  readonly #state: ResourceState;
  readonly #coordinator: FencingCoordinator;
  readonly #witness: WitnessCoordinator;
  readonly #reporter: ConditionReporter;
  readonly #hazards: HazardReporter;
  readonly #history: HistoryKeeper;
  readonly #avoider: PeerAvoider;
  readonly #promoter: Promoter;
  readonly #demoter: Demoter;
  readonly #stopper: Stopper;
  readonly #settings: SettingsReconciler;
  readonly #fileSystems: FileSystemFreeze;

  constructor(parts: SupervisorParts) {
    const { launch, paths, store, attributes, log } = (this.#parts = parts);
    const state = (this.#state = new ResourceState(parts));
    const witness = (this.#witness = new WitnessCoordinator(parts, state));
    const instance: InstanceParts = { ...parts, state, witness };
    const coordinator = (this.#coordinator = new FencingCoordinator(instance));
    this.#reporter = new ConditionReporter(parts, state);
    this.#hazards = new HazardReporter(parts, state.replica);
    this.#history = new HistoryKeeper(parts);
    this.#avoider = new PeerAvoider(parts, state);
    this.#settings = new SettingsReconciler(parts, state, witness);
    this.#promoter = new Promoter(instance);
    this.#demoter = new Demoter(instance, this.#settings);
    this.#stopper = new Stopper(instance);
    this.sigterm = new SigtermWatch(parts, state, this.#stopper);
    const socket = async () => (await readSpec(paths)).machine.guest_agent?.socket;
    this.#fileSystems = new FileSystemFreeze({ socket, reminder: thawAttributes(parts), log });

    store.on('tick', this.#onTick.bind(this));
    store.on('engine', this.#onEngineEvent.bind(this));
    store.on('started', this.#history.noteStart.bind(this.#history));
    store.on('stale', state.refreshSoon.bind(state));
    store.on('refreshed', (engine) => {
      if (coordinator.isNeeded(engine)) store.watchFencing();
      this.#reporter.see(engine);
      this.#history.see(this.#reporter.condition, engine);
      if (engine.state === 'empty') void this.#settings.checkDomain();
      witness.poke();
    });
    const recovery = new JournalRecovery(parts, state.bootWatch.gate.claimant);
    const busyFailover = new BusyFailover(instance, this.#promoter);
    const nextBoot = new NextBoot(parts, state.bootWatch.voting);
    const media = new MediaWatch(parts);
    const hungPrimary = new HungPrimary(instance);
    const takeover = new TakeoverOffer(instance);
    runLoop(parts, {
      tick: () => store.emit('tick'),
      link: async () => {
        if ((await state.engineStatus())?.peer.connected === false) store.watchFencing();
      },
      grant: () => coordinator.continueEarly(),
      fencing: () => coordinator.runSteps(),
      hung_primary: () => hungPrimary.step(),
      takeover: () => takeover.step(),
      hung_replica: () => endHungReplica(instance, coordinator),
      blocked: () => this.#promoter.checkBlocked(),
      busy: () => busyFailover.step(),
      unpromoted: () => this.#demoter.demoteIfUnwanted(),
      postponed: () => this.#demoter.continuePostponement(),
      boot: () => state.bootWatch.gate.check(() => whyNoColdStart(instance)),
      announce: () => witness.announce(),
      journal: () => mergeJournal(instance),
      journal_recovery: () => recovery.step(state.local.session),
      report: () => state.cleanup.report(state.local),
      arming: () => witness.armer.step(),
      network: () => state.network.query(),
      settings: () => this.#settings.reconcile(limits.shared_answer_ms),
      next_boot: async () => {
        await Promise.all([nextBoot.check(), this.#settings.checkReconnect()]);
      },
      media: () => media.check(),
      verify: () => attributes.verifyNext(),
      probe_record: () => checkProbeRecord(parts),
      pending: async () => {
        const changes = await pendingChanges(paths);
        store.update({ pending: changes.length === 0 ? null : JSON.stringify(changes) });
      },
      history: () => this.#history.exchange(),
      cib_file: () => watchCibFile(parts),
      cib_settings: async () => checkCibSettings(parts, await cibConfiguration()),
      degraded: () => deleteRecoveredEntries(launch.resource, RECOVERABLE_REASONS),
    });
  }

  /** See {@link ResourceState.boot}. */
  boot(): Promise<void> {
    return this.#state.boot();
  }

  /** Executes a request. @returns the body of the reply */
  async perform(request: SupervisorRequest): Promise<object> {
    const [state, now] = [this.#state, monotonic()];
    switch (request.command) {
      case 'status':
        if (request.probe) await this.#beforeProbe();
        return await this.#status();
      case 'promote':
        // Before a boot, let the engine learn which peers have other cold-boot parameters or an outdated domain XML.
        if (state.local.seen?.state === 'empty')
          await bounded('applying the settings', this.#settings.reconcile(), limits.cluster_tool_ms).catch(
            () => undefined,
          );
        return { promoted: await this.#promoter.promote(request.timeout_ms) };
      case 'demote': {
        const { timeout_ms, shutdown_ms, shutdown_mode: mode = 'acpi' } = request;
        const plan = { mode, shutdown: now + shutdown_ms, end: now + timeout_ms };
        return { postponed: (await this.#demoter.demote(plan)) === 'postponed' };
      }
      case 'stop': {
        const hasFailed = this.#parts.store.model.phase === 'lost';
        // A failover may be waiting for this stop.
        if (hasFailed) void this.#history.finish();
        // The stop replaces the phase that tells of a failure.
        this.#reporter.reportFailure();
        await Promise.all([
          state.cleanup.discountPowerOff(state.local),
          this.#stopper.stop(request.shutdown_ms, request.shutdown_mode ?? 'acpi'),
        ]);
        if (!hasFailed) await this.#history.finish();
        break;
      }
      case 'record-backup':
        this.#history.noteBackup(request.cause);
        break;
      case 'force-boot':
        await state.queue.run(async () => {
          await state.bootWatch.force(await state.requireSession().status());
          await state.publishScore();
        });
        break;
      case 'disarm':
        return { was_bound: await this.#witness.disarm(request.force) };
      case 'discard-replica':
        await this.#witness.discardReplica();
        break;
      case 'clear-mismatches':
        return await this.#hazards.clear();
      case 'fencing': {
        const explanation = await this.#coordinator.explain();
        // A node without an engine has no cold-boot decision to explain.
        const boot = await this.#promoter.explainColdStart().catch(() => undefined);
        return boot === undefined ? explanation : { ...explanation, seen: [...explanation.seen, boot] };
      }
      case 'freeze':
        requireFreezable((await this.#status()).engine);
        return { count: await this.#fileSystems.freeze() };
      case 'thaw':
        return { was_frozen: await this.#fileSystems.thaw() };
      case 'check':
        await state.requireSession().checkGuest(request.timeout_ms);
        break;
      case 'health':
        state.health.note(request.sick);
        // The history must see the failed check before the demote ends the guest.
        if (request.sick !== null) state.refreshSoon();
        break;
      case 'host':
        this.#reporter.noteHost(request.trouble);
        break;
      case 'want-replica':
        this.#parts.store.update({ replica_wanted_until: now + limits.replica_request_ms });
        break;
      case 'apply-parameters':
        return { rejection: (await this.#settings.applyParameters()) ?? null };
      case 'ping':
    }
    return {};
  }

  #onTick(): void {
    const [{ store, stateStore }, state] = [this.#parts, this.#state];
    this.#reporter.tick();
    this.#witness.poke();
    this.#fileSystems.tick(stateStore.durable?.role === 'primary');
    if (store.model.phase === 'lost') store.watchFencing();
    if (store.model.phase !== 'running') return;
    this.#hazards.tick(state.local.seen);
    void this.#avoider.tick(this.#hazards.delay);
    if (!store.isIn('promote')) {
      this.#settings.checkParameters();
      void this.#settings.checkKey();
    }
    // A demote occupies the queue and may be waiting for these steps.
    if (store.isIn('demote')) {
      this.#demoter.persistSoon();
      store.watchFencing();
    }
    if (state.queue.idle) state.refreshSoon();
    // A hung state write blocks the queue, so remove the score from here. Keep it for a promotion that may still succeed.
    else if (!stateStore.writable && !store.isIn('promote')) state.publish();
  }

  #onEngineEvent(event: EngineEvent): void {
    const [{ store, log }, state] = [this.#parts, this.#state];
    log.info({ event }, 'engine event');
    if (event.event === 'state') state.health.see(event);
    if (event.event === 'state' && event.state === 'handed-over') this.#promoter.resumeEarly();
    if (event.event === 'peer-outdated') store.update({ outdate_notice: event.generation });
    if (event.event === 'guest-ended') store.update({ ended_generation: event.generation });
    if (event.event === 'fatal') {
      if (event.disks_refuse) state.local.noteWritesSettled();
      return;
    }
    if (store.isIn('demote')) this.#demoter.persistSoon();
    state.refreshSoon();
    if (event.event !== 'state' || event.state === 'frozen') store.watchFencing();
  }

  /** Restores attributes that a Pacemaker restart may have dropped. */
  async #beforeProbe(): Promise<void> {
    const { store, attributes } = this.#parts;
    // A probe follows `pcs resource cleanup`, which acknowledges the last failure.
    if (store.model.phase === 'running') store.update({ last_failure: null });
    this.#state.bootWatch.gate.retrySoon();
    const isRunning = this.#verdict(this.#state.local.seen, undefined).code !== exitCode.not_running;
    await Promise.all([attributes.restore(), isRunning && prepareProbe(this.#parts)]);
  }

  async #status(): Promise<StatusReply> {
    const { store } = this.#parts;
    const hasEngine = ['starting', 'running', 'stopping'].includes(store.model.phase);
    const session = hasEngine ? this.#state.local.session : undefined;
    let statusError: string | undefined;
    const engine = await session?.status().catch((error: unknown) => {
      statusError = messageOf(error);
      // A monitor can notice a hang before the refresh does, and Pacemaker's stop then follows at once.
      this.#state.noteStatusError(error);
      return undefined;
    });
    return describe(this.#parts, this.#state, {
      engine,
      verdict: this.#verdict(engine, statusError),
      condition: this.#reporter.condition,
      restart_due: this.#settings.isRestartDue || this.#state.bootWatch.gate.isRestartDue,
      witness: this.#witness.armer.status,
    });
  }

  #verdict(engine: EngineStatus | undefined, statusError: string | undefined): MonitorVerdict {
    const [{ launch, store, stateStore }, { local, earlyResume, cleanup }] = [this.#parts, this.#state];
    return decideMonitor({
      resource: launch.resource,
      phase: store.model.phase,
      engine,
      was_promoted: local.wasPromoted,
      promotion_pending: earlyResume.isPending,
      is_demoted: local.isDemoted,
      sync: stateStore.durable?.sync,
      is_cib_held: store.isCibHeld,
      is_protection_off: this.#state.isProtectionOff,
      report_due: cleanup.isReportDue,
      unheeded: this.#settings.unheeded,
      failure: store.model.failure?.message ?? statusError,
      survivor: cleanup.domainError?.message,
    });
  }
}
