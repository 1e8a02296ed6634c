import { AgentError, messageOf, toAgentError } from '../../common/error.js';
import { monotonic } from '../../common/clock.js';
import { limits } from '../../common/limits.js';
import type { EngineStatus } from '../../engine/messages.js';
import { readSpec } from '../../state/launch.js';
import { markEmpty } from '../../state/pending-changes.js';
import { BootWatch } from '../boot/boot-watch.js';
import { offeredScore } from '../model/score-attribute.js';
import type { Phase } from '../health/decide-monitor.js';
import type { EngineSession, SessionOwner } from '../process/engine-session.js';
import { GuestHealth } from '../health/guest-health.js';
import { diskFailoverTarget, readAwaitsFailover } from '../health/hanging-disks.js';
import { LocalEngine, type EarlierEngine, type LocalEngineParts } from './local-engine.js';
import { SerialQueue } from '../../common/serial-queue.js';
import { OutdateRequest } from '../cluster/outdate-request.js';
import { Publisher, type PublisherParts } from '../cluster/publisher.js';
import { FailureCleanup } from './failure-cleanup.js';
import { ReplicaWatch } from '../health/replica-watch.js';
import { NetworkWatch } from '../network/network-watch.js';
import { EarlyResume } from './early-resume.js';

export type SupervisorParts = PublisherParts & LocalEngineParts;

/**
 * The state of one resource on this node, shared by the operations and the fencing coordinator. It depends on none of
 * them. Changes run on the queue, except that an engine failure removes the score immediately.
 *
 *   starting ──► running ──► stopping
 *      └► failed    └► lost      (both report their reason until `stop`)
 */
export class ResourceState {
  readonly queue = new SerialQueue();
  readonly local: LocalEngine;
  readonly health: GuestHealth;
  readonly publisher: Publisher;
  readonly bootWatch: BootWatch;
  readonly replica: ReplicaWatch;
  readonly earlyResume: EarlyResume;
  readonly outdateRequest: OutdateRequest;
  readonly #parts: SupervisorParts;
  readonly #network: NetworkWatch;
  readonly #cleanup: FailureCleanup;
  /** Serializes the steps that a demote waits for while it occupies the main queue. */
  readonly #duringDemotion = new SerialQueue();
  readonly #onRefresh: (engine: EngineStatus) => void;
  #phase: Phase = 'starting';
  #failure: AgentError | undefined;
  #hasInitialScore = false;
  #isDemoting = false;
  #isStopRequested = false;
  #hasPromotionFailed = false;
  #cibHeldUntil = 0;
  #isMarkedEmpty: boolean | undefined;

  /** @param onRefresh notified of the engine status after each refresh has updated the attributes */
  constructor(parts: SupervisorParts, onRefresh: (engine: EngineStatus) => void) {
    this.#onRefresh = onRefresh;
    this.#parts = parts;
    this.health = new GuestHealth(parts.log);
    this.bootWatch = new BootWatch(parts);
    this.#network = new NetworkWatch(parts.launch, parts.log, () => {
      this.refreshSoon();
    });
    this.replica = new ReplicaWatch({
      readMachine: async () => (await readSpec(parts.paths)).machine,
      onChange: () => {
        this.refreshSoon();
      },
      log: parts.log,
    });
    this.publisher = new Publisher(parts, this.bootWatch, this.replica, this.#network);
    this.earlyResume = new EarlyResume(parts.stateStore, parts.log);
    this.local = new LocalEngine(parts, this.earlyResume, this.health);
    this.#cleanup = new FailureCleanup(parts.launch, parts.paths, parts.log);
    this.outdateRequest = new OutdateRequest(parts.launch, parts.log);
  }

  get phase(): Phase {
    return this.#phase;
  }

  /** Stays `starting` until the first score is published, because Pacemaker selects the primary right after the starts. */
  get reportedPhase(): Phase {
    return this.#phase === 'running' && !this.#hasInitialScore ? 'starting' : this.#phase;
  }

  get failure(): AgentError | undefined {
    return this.#failure;
  }

  /** Why a Xen domain may have outlived the engine. */
  get domainError(): AgentError | undefined {
    return this.#cleanup.domainError;
  }

  get isReportDue(): boolean {
    return this.#cleanup.isReportDue;
  }

  get isDemoting(): boolean {
    return this.#isDemoting;
  }

  get isStopRequested(): boolean {
    return this.#isStopRequested;
  }

  /** The engine is running and no stop is pending, so new work may start. */
  get isActive(): boolean {
    return this.#phase === 'running' && !this.#isStopRequested;
  }

  /**
   * A CIB write aborts Pacemaker's transition, and the next one starts only after a pending fence action. The promotions of
   * other VMs would wait for that.
   */
  get isCibHeld(): boolean {
    return monotonic() < this.#cibHeldUntil && this.isActive && !this.#isDemoting;
  }

  holdCibWrites(duration_ms: number): void {
    this.#cibHeldUntil = Math.max(this.#cibHeldUntil, monotonic() + duration_ms);
  }

  requestStop(): void {
    // Do not abandon a command that an earlier stop has sent.
    if (!this.#isStopRequested) this.local.session?.abandonCommand();
    this.#isStopRequested = true;
    this.local.session?.expectEnd();
  }

  setPromotionFailed(hasFailed: boolean): void {
    this.#hasPromotionFailed = hasFailed;
  }

  /** Returns and clears the failure flag of the last promotion. */
  takePromotionFailure(): boolean {
    const hasFailed = this.#hasPromotionFailed;
    this.#hasPromotionFailed = false;
    return hasFailed;
  }

  setDemoting(isDemoting: boolean): void {
    this.#isDemoting = isDemoting;
  }

  /** Queues a task behind the current operation, unless that is a demote, which may be waiting for the task. */
  exclusively<Result>(work: () => Promise<Result>): Promise<Result> {
    return (this.#isDemoting ? this.#duringDemotion : this.queue).run(work);
  }

  /** Waits for the tasks that `exclusively` started during a demote. */
  drainDemotionTasks(): Promise<void> {
    return this.#duringDemotion.run(() => Promise.resolve());
  }

  /** @throws AgentError the recorded failure, or not-running */
  requireSession(): EngineSession {
    const { session } = this.local;
    if (this.#phase === 'running' && session) return session;
    throw (
      this.#failure ??
      new AgentError('not-running', `${this.#parts.launch.resource} does not run on this node`)
    );
  }

  /**
   * @returns undefined if the engine has failed and all its processes are dead
   * @throws AgentError if the state of the engine is unknown
   */
  async engineStatus(): Promise<EngineStatus | undefined> {
    if (this.#phase === 'lost' && this.#cleanup.areGone) return undefined;
    return await this.requireSession().status();
  }

  /** Starts the engine, or attaches to an earlier supervisor's engine. Records any failure for the status reply. */
  async boot(owner: SessionOwner): Promise<void> {
    await this.queue.run(async () => {
      try {
        await this.#boot(owner);
      } catch (error) {
        const failure = toAgentError(error, 'engine-failed');
        // An engine that predates this supervisor has failed. That is not a start failure.
        if (this.#phase === 'lost') return;
        this.#phase = 'failed';
        this.#failure = failure;
        this.#parts.log.error({ code: failure.code }, failure.message);
      }
    });
  }

  async #boot(owner: SessionOwner): Promise<void> {
    const earlier = await this.local.findEarlier();
    if (earlier) await this.#adopt(earlier, owner);
    else {
      await this.#cleanup.beforeStart();
      await this.local.start(owner);
    }
    this.#phase = 'running';
    // An attached engine keeps running even if the first refresh fails. The next tick retries.
    if (earlier) this.refreshSoon();
    else {
      await this.refresh();
      await this.#parts.attributes.of.score.settle(limits.cluster_tool_ms);
    }
    this.#hasInitialScore = true;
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
      await this.#cleanup.endProcesses([earlier.engine, ...(earlier.qemu ? [earlier.qemu] : [])]);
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
    this.enqueue(() => this.refresh());
  }

  /** Reads the engine status, then updates state.json, the attributes and the process record, in that order. */
  async refresh(): Promise<void> {
    const { session } = this.local;
    if (this.#phase !== 'running' || !session) return;
    const engine = await this.local.observe(session);
    this.#network.see(session, engine, this.local.wasPromoted);
    this.replica.noteNetwork(this.#network.problem(engine));
    this.replica.check(session, engine);
    this.#markEmpty(engine.state === 'empty');
    // A node that receives a new replica has written to the CIB anyway.
    if (!['in-sync', 'protected', 'frozen', 'solo'].includes(engine.state)) this.#cibHeldUntil = 0;
    try {
      const { stateStore } = this.#parts;
      await this.persist(session, engine);
      // Promotion and running unprotected both start with a state write.
      const mayStartGeneration = engine.role === 'secondary' || engine.state === 'frozen';
      if (mayStartGeneration || !stateStore.writable) await stateStore.probe();
    } finally {
      // A failed state write must not leave a stale score.
      if (engine.state === 'empty') await this.publisher.queryPeerStates();
      this.publish();
      // Fencing must also proceed after a failed write.
      this.#onRefresh(engine);
    }
    await this.bootWatch.apply(
      session,
      engine,
      offeredScore(this.#parts.attributes.of.score.wanted) !== null,
    );
    await this.local.record();
    const failoverNode = await diskFailoverTarget(this.#parts.launch, engine);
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

  /** Persists the engine state. Admits a replica only after state.json forbids a cold start without the peer. */
  async persist(session: EngineSession, engine: EngineStatus): Promise<void> {
    // An unprotected guest gets no replica before its promote, so state.json stays solo.
    if (this.earlyResume.isPending && (engine.state === 'solo' || engine.state === 'syncing')) return;
    await this.#parts.stateStore.saveAfter(engine);
    const isBuildingReplica =
      engine.state === 'syncing' || (engine.state === 'frozen' && engine.peer.connected);
    if (isBuildingReplica) await session.admitReplica(engine.generation);
  }

  publish(): void {
    // An early resume is not in the operation history. Publish the primary role until the guest is confirmed dead,
    // so that its replica is not promoted earlier.
    const mayRun = this.#phase === 'lost' && this.earlyResume.isPending && !this.#cleanup.areGone;
    this.publisher.publish(this.#phase, this.local.seen, mayRun, this.isCibHeld);
  }

  /** Publishes the score before an operation returns, because Pacemaker schedules by it. The wait is limited. */
  async publishScore(): Promise<void> {
    await this.refresh().catch(() => undefined);
    await this.#parts.attributes.of.score.settle(limits.cluster_tool_ms);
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

  /** @returns whether the engine had already failed */
  beginStop(): boolean {
    const wasLost = this.#phase === 'lost';
    this.#phase = 'stopping';
    this.publisher.withdraw();
    return wasLost;
  }

  /** Ends a stop. @returns whether the guest is confirmed dead */
  async endStop(): Promise<boolean> {
    await this.#cleanup.end(this.local.session);
    return this.#cleanup.areGone;
  }

  /** Marks the engine as failed and queues the cleanup of its processes. */
  abandon(reason: AgentError): void {
    this.#lose(reason);
    void this.queue.run(() => this.#cleanUpLost());
  }

  /** Bypasses the queue. While the score exists, Pacemaker would restart the guest here instead of failing over. */
  #lose(reason: AgentError): void {
    if (this.#phase === 'stopping') return;
    this.#phase = 'lost';
    this.#failure = reason;
    this.#parts.attributes.of.score.want(null);
    this.publish();
    this.#parts.log.error({ code: reason.code }, `the engine is lost: ${reason.message}`);
    // The replica may now be the only copy.
    void this.outdateRequest.withdraw();
    this.#reportEngineFailure();
  }

  async #cleanUpLost(): Promise<void> {
    await this.#cleanup.end(this.local.session);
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
    await this.#cleanup.endForDemote(session, this.local).finally(() => this.local.record());
    this.local.notePromoted(false);
    await this.local.record();
    // If the score outlasts the demote, Pacemaker promotes this node again.
    await this.#parts.attributes.of.score.settle(limits.cluster_tool_ms);
    this.#reportEngineFailure();
  }

  #reportEngineFailure(): void {
    this.#cleanup.report(() => ({ phase: this.#phase, was_promoted: this.local.wasPromoted }));
  }
}
