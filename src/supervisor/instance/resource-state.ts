import { AgentError, messageOf, toAgentError } from '../../common/error.js';
import { monotonic, wallClock } from '../../common/clock.js';
import type { EngineStatus } from '../../engine/messages.js';
import { readSpec } from '../../state/launch.js';
import { markEmpty } from '../../state/pending-changes.js';
import { BootWatch } from '../boot/boot-watch.js';
import { isSoleCopy, offeredScore } from '../model/score-attribute.js';
import type { EngineSession, SessionOwner } from '../process/engine-session.js';
import { GuestHealth } from '../health/guest-health.js';
import { diskFailoverTarget, readAwaitsFailover } from '../health/hanging-disks.js';
import { LocalEngine, type EarlierEngine } from './local-engine.js';
import { SerialQueue } from '../../common/serial-queue.js';
import { FailureCleanup } from './failure-cleanup.js';
import { ReplicaWatch } from '../health/replica-watch.js';
import { FirewallWatch } from '../network/firewall-watch.js';
import { NetworkWatch } from '../network/network-watch.js';
import { JournalKeeper } from '../journal/journal-keeper.js';
import { EarlyResume } from './early-resume.js';
import type { SupervisorParts } from '../cluster/parts.js';
import { limits } from '../../common/limits.js';
import { currentStores } from '../../fencing/promotion/device-stores.js';
import type { Phase } from '../model/status-attribute.js';
import { frozenSince, type Model } from '../model/model.js';
import { isProtectionOff } from '../model/protection-switch.js';

/**
 * Observes the instance for the model. Changes run on the queue, except that an engine failure
 * removes the score immediately.
 */
export class ResourceState {
  readonly queue = new SerialQueue();
  readonly local: LocalEngine;
  readonly health: GuestHealth;
  readonly bootWatch: BootWatch;
  readonly replica: ReplicaWatch;
  readonly network: NetworkWatch;
  readonly earlyResume: EarlyResume;
  readonly journal: JournalKeeper;
  readonly cleanup: FailureCleanup;
  /** Serializes the steps that a demote waits for while it occupies the main queue. */
  readonly duringDemotion = new SerialQueue();
  readonly #parts: SupervisorParts;
  #isMarkedEmpty: boolean | undefined;

  constructor(parts: SupervisorParts) {
    const { paths, store, stateStore, log } = (this.#parts = parts);
    const readMachine = async () => (await readSpec(paths)).machine;
    this.health = new GuestHealth(log);
    this.bootWatch = new BootWatch(parts);
    this.network = new NetworkWatch(parts, new FirewallWatch(parts.paths));
    this.replica = new ReplicaWatch({ readMachine, onChange: () => store.emit('stale'), log });
    this.earlyResume = new EarlyResume(stateStore, log);
    this.journal = new JournalKeeper(parts);
    this.local = new LocalEngine(parts, this.earlyResume, this.health);
    this.cleanup = new FailureCleanup(parts);
  }

  get #phase(): Phase {
    return this.#parts.store.model.phase;
  }

  /** This host has a problem, so the guest may need its replica soon. */
  get needsReplica(): boolean {
    const [{ store, stateStore }, engine] = [this.#parts, this.local.seen];
    return (
      typeof store.model.host_warning === 'string' ||
      this.replica.problem !== undefined ||
      (engine !== undefined && this.network.problem(engine) !== null) ||
      !stateStore.writable
    );
  }

  /** See `protection-switch.ts`. */
  get isProtectionOff(): boolean {
    return isProtectionOff(this.#parts.store.model, this.needsReplica, monotonic());
  }

  /** Queues a task behind the current operation, unless that is a demote, which may be waiting for the task. */
  exclusively<Result>(work: () => Promise<Result>): Promise<Result> {
    return (this.#parts.store.isIn('demote') ? this.duringDemotion : this.queue).run(work);
  }

  /** @throws AgentError the recorded failure, or not-running */
  requireSession(): EngineSession {
    const { session } = this.local;
    if (this.#phase === 'running' && session) return session;
    throw (
      this.#parts.store.model.failure ??
      new AgentError('not-running', `${this.#parts.launch.resource} does not run on this node`)
    );
  }

  /**
   * @returns undefined if the engine has failed and all its processes are dead
   * @throws AgentError if the state of the engine is unknown
   */
  async engineStatus(): Promise<EngineStatus | undefined> {
    if (this.#phase === 'lost' && this.cleanup.areGone) return undefined;
    return await this.requireSession().status();
  }

  /** Starts the engine, or attaches to an earlier supervisor's engine. Records any failure for the status reply. */
  async boot(): Promise<void> {
    const { store } = this.#parts;
    const owner: SessionOwner = {
      onEvent: (event) => store.emit('engine', event),
      onLost: this.abandon.bind(this),
    };
    await this.queue.run(async () => {
      try {
        await this.#boot(owner);
      } catch (error) {
        const failure = toAgentError(error, 'engine-failed');
        // An engine that predates this supervisor has failed. That is not a start failure.
        if (this.#phase === 'lost') return;
        store.update({ phase: 'failed', failure });
        this.#parts.log.error({ code: failure.code }, failure.message);
      }
    });
  }

  async #boot(owner: SessionOwner): Promise<void> {
    const earlier = await this.local.findEarlier();
    if (earlier) await this.#adopt(earlier, owner);
    else {
      await this.cleanup.beforeStart();
      await this.local.start(owner);
    }
    this.#parts.store.update({ phase: 'running' });
    // An attached engine keeps running even if the first refresh fails. The next tick retries.
    if (earlier) this.refreshSoon();
    else {
      await this.refresh();
      await this.#parts.attributes.settle(['score']);
    }
    this.#parts.store.update({ has_initial_score: true });
  }

  /** @throws AgentError engine-failed: the engine is dead or unresponsive, and its processes have been killed */
  async #adopt(earlier: EarlierEngine, owner: SessionOwner): Promise<void> {
    const { stateStore } = this.#parts;
    this.earlyResume.resume(earlier.ahead_since);
    const lost = await this.local.attach(earlier, owner);
    // Reading state.json may hang. The session is already attached, so monitors still get the engine status.
    await stateStore.openForRunningEngine();
    if (!earlier.is_recorded) this.local.notePromoted(stateStore.known().role === 'primary');
    if (lost) {
      this.#lose(lost);
      await this.cleanup.endProcesses([earlier.engine, ...(earlier.qemu ? [earlier.qemu] : [])]);
      this.publish();
    }
    await this.local.record();
    if (lost) throw lost;
  }

  /** Queues a background task and logs its error. */
  enqueue(work: () => Promise<void>): void {
    void this.queue.run(work).catch((error: unknown) => {
      // The state store has already logged its own failure.
      if (error !== this.#parts.stateStore.failure) this.#parts.log.warn(messageOf(error));
    });
  }

  refreshSoon(): void {
    this.enqueue(() => this.refresh(limits.shared_answer_ms));
  }

  /** Records whether a status request has failed because the engine hangs. */
  noteStatusError(error: unknown): void {
    this.#setEngineHung(toAgentError(error, 'protocol').code === 'timeout');
  }

  #setEngineHung(is_engine_hung: boolean): void {
    this.#parts.store.update({ is_engine_hung });
  }

  /** Reads the engine status, then updates state.json, the attributes and the process record, in that order. */
  async refresh(max_age_ms = 0): Promise<void> {
    const { session } = this.local;
    if (this.#phase !== 'running' || !session) return;
    const engine = await this.local.observe(session).catch((error: unknown) => {
      this.noteStatusError(error);
      throw error;
    });
    this.#setEngineHung(engine.data_thread_idle_ms > limits.status_ms);
    this.network.see(session, engine, this.local.wasPromoted);
    this.replica.check(session, engine);
    this.#markEmpty(engine.state === 'empty');
    // A node that receives a new replica has written to the CIB anyway.
    if (!['in-sync', 'protected', 'frozen', 'solo'].includes(engine.state))
      this.#parts.store.update({ cib_held_until: 0 });
    try {
      const { stateStore } = this.#parts;
      await this.persist(session, engine);
      // Promotion and running unprotected both start with a state write.
      const mayStartGeneration = engine.role === 'secondary' || engine.state === 'frozen';
      if (mayStartGeneration || !stateStore.writable) await stateStore.probe();
    } finally {
      // A failed state write must not leave a stale score.
      if (engine.state === 'empty') await this.bootWatch.query(max_age_ms);
      await this.bootWatch.gate.see(engine, this.bootWatch.peers);
      this.publish();
      // Fencing must also proceed after a failed write.
      this.#parts.store.emit('refreshed', engine);
    }
    await this.bootWatch.apply(
      session,
      engine,
      offeredScore(this.#parts.attributes.wanted('score')) !== null,
    );
    await this.local.record();
    const failoverNode = await diskFailoverTarget(this.#parts, engine);
    if (failoverNode === undefined) return;
    // The cluster tools take time. The guest may have received the error or lost its replica since.
    if (!engine.disks_unreadable || readAwaitsFailover(await this.local.observe(session)))
      this.abandon(
        new AgentError(
          'engine-failed',
          `the guest's disks are ${engine.disks_unreadable ? 'unreadable' : 'unresponsive'} on this node: failing over to ${failoverNode}`,
        ),
      );
  }

  /** The marker precedes the score that leads to a cold boot. The next refresh repeats a failed update. */
  #markEmpty(isEmpty: boolean): void {
    if (isEmpty !== this.#isMarkedEmpty && markEmpty(this.#parts.paths, isEmpty))
      this.#isMarkedEmpty = isEmpty;
  }

  /** Persists the engine state. Admits a replica only after state.json forbids a cold boot without the peer. */
  async persist(session: EngineSession, engine: EngineStatus): Promise<void> {
    // An unprotected guest gets no replica before its promote, so state.json stays solo.
    if (this.earlyResume.isPending && (engine.state === 'solo' || engine.state === 'syncing')) return;
    await this.#parts.stateStore.saveAfter(engine);
    const isBuildingReplica =
      engine.state === 'syncing' || (engine.state === 'frozen' && engine.peer.connected);
    if (isBuildingReplica) await session.admitReplica(engine.generation);
  }

  /** Puts the last engine status into the model. There is no observation until state.json is loaded. */
  publish(change: Pick<Partial<Model>, 'phase' | 'failure' | 'blocked_at'> = {}): void {
    const { launch, store, stateStore } = this.#parts;
    const [{ durable }, { phase = this.#phase }] = [stateStore, change];
    const engine = phase === 'running' ? this.local.seen : undefined;
    const { observation: before } = store.model;
    const observation = durable && {
      ...{ me: launch.node, engine, durable, state_writable: stateStore.writable },
      ...{ boot_elsewhere: launch.boot_elsewhere, ...currentStores(launch, durable) },
      ...{ blank_disks: launch.copies === 'blank', has_copies: launch.copies !== 'none' },
      ...{ peer_disks: this.bootWatch.peers, boot: this.bootWatch.evidence },
      ...{ host_trouble: this.replica.problem !== undefined, readiness: this.replica.readiness },
      ...{ network: engine ? this.network.stance(engine) : 'none', links: this.network.attribute },
      frozen_since: frozenSince(before, engine?.state, wallClock()),
      may_run: phase === 'lost' && this.earlyResume.isPending && !this.cleanup.areGone,
      seen_at: this.local.seenAt,
      resumed_at: this.earlyResume.since,
      is_guest_dead: this.cleanup.areGone && !this.local.mayWriteLate && durable.role === 'primary',
      is_cib_held: phase === 'running' && store.isCibHeld,
    };
    store.update({
      ...change,
      observation,
      is_score_dropped: false,
      ...(!isSoleCopy(engine?.state) && { own_constraint: undefined }),
    });
  }

  /** Removes the score until the next `publish`. Waits a limited time. */
  async dropScore(): Promise<void> {
    this.#parts.store.update({ is_score_dropped: true });
    await this.#parts.attributes.settle(['score']);
  }

  /** Publishes the score before an operation returns, because Pacemaker schedules by it. The wait is limited. */
  async publishScore(): Promise<void> {
    await this.refresh().catch(() => undefined);
    await this.#parts.attributes.settle(['score']);
  }

  /**
   * Ends an early resume when a promote or demote arrives.
   * @returns whether a promotion was pending
   */
  async endEarlyResume(): Promise<boolean> {
    if (!this.earlyResume.isPending) return false;
    this.earlyResume.end();
    // Record this before replying. A later supervisor would otherwise still wait for the promote.
    await this.local.record();
    return true;
  }

  /** Removes any outdate request when the local guest stops or fails. Never throws. */
  async withdrawRequest(): Promise<void> {
    await this.#parts.attributes.send('outdate_request', null).catch((error: unknown) => {
      this.#parts.log.info({ guardian: messageOf(error) }, 'failed to withdraw the outdate request');
    });
  }

  /** Marks the engine as failed and queues the cleanup of its processes. */
  abandon(reason: AgentError): void {
    this.#lose(reason);
    void this.queue.run(() => this.#cleanUpLost());
  }

  /** Like `abandon`. The cleanup is queued behind a request to the hung engine, so the kill bypasses the queue. */
  async killHung(symptom: string, purpose: string): Promise<void> {
    this.abandon(new AgentError('engine-failed', `${symptom}: killed it so that ${purpose}`));
    await this.local.session?.kill();
  }

  /** Bypasses the queue. While the score exists, Pacemaker would restart the guest here instead of failing over. */
  #lose(reason: AgentError): void {
    if (this.#phase === 'stopping') return;
    this.publish({ phase: 'lost', failure: reason });
    this.#parts.log.error({ code: reason.code }, `the engine is lost: ${reason.message}`);
    // The replica may now be the only copy.
    void this.withdrawRequest();
    this.cleanup.requestReport(this.local);
  }

  async #cleanUpLost(): Promise<void> {
    await this.cleanup.end(this.local.session);
    this.publish();
    await this.local.record();
  }

  /**
   * Kills the remaining processes for a demote.
   * @param reason the failure to record if the engine is still running
   * @throws AgentError survivor
   */
  async killGuest(reason?: AgentError): Promise<void> {
    if (reason) this.#lose(reason);
    const { session } = this.local;
    await this.cleanup.endForDemote(session, this.local).finally(() => this.local.record());
    this.local.notePromoted(false);
    await this.local.record();
    // If the score outlasts the demote, Pacemaker promotes this node again.
    await this.#parts.attributes.settle(['score']);
    this.cleanup.requestReport(this.local);
  }
}
