import { monotonic } from '../common/clock.js';
import type { EngineStatus } from '../engine/messages.js';
import { AgentError, messageOf, toAgentError } from '../common/error.js';
import { limits } from '../common/limits.js';
import { forgetDegraded } from '../pacemaker/degraded-monitors.js';
import type { ShutdownMode } from '../engine/power-off.js';
import { decideMonitor, type MonitorVerdict, type Phase } from './decide-monitor.js';
import { Demoter } from './demoter.js';
import { describe } from './describe.js';
import type { EngineSession, SessionOwner } from './engine-session.js';
import { goOnAlone, type Solo } from './go-on-alone.js';
import { Guardian } from './guardian.js';
import { GuestHealth } from './guest-health.js';
import { whereDisksAnswer } from './hanging-disks.js';
import { saveReload, type Reloadable } from './launch.js';
import { LocalEngine, type EarlierEngine, type LocalEngineParts } from './local-engine.js';
import { Mailbox } from './mailbox.js';
import { Promoter, type Promoted } from './promoter.js';
import { Publisher, type PublisherParts } from './publisher.js';
import { Remains } from './remains.js';
import { ReplicaWatch } from './replica-watch.js';
import { Stopper } from './stopper.js';
import { Takeover } from './takeover.js';

export type SupervisorParts = PublisherParts & LocalEngineParts;

/**
 * Decides everything that concerns the cluster, for one resource on one node: its state.json, the generation, the
 * scores. All of it changes inside the mailbox; only the loss of the engine takes the score away at once, from outside.
 *
 *   starting ──► running ──► stopping
 *      └► failed    └► lost      (both wait for `stop`, and say why to whoever asks)
 */
export class Supervisor {
  readonly #parts: SupervisorParts;
  readonly #mailbox = new Mailbox();
  #phase: Phase = 'starting';
  /** Its first score has been told, unless the cluster hangs: by that Pacemaker decides as soon as all starts are over. */
  #isIntroduced = false;
  #failure: AgentError | undefined;
  readonly #local: LocalEngine;
  readonly #health: GuestHealth;
  readonly #publisher: Publisher;
  readonly #guardian: Guardian;
  readonly #promoter: Promoter;
  readonly #takeover: Takeover;
  readonly #remains: Remains;
  readonly #replica: ReplicaWatch;
  readonly #demoter: Demoter;
  readonly #stopper: Stopper;
  /** Why the VM runs with other values than its parameters have. */
  #unheeded: string | undefined;

  readonly #owner: SessionOwner = {
    onEvent: (event) => {
      this.#onEvent(event);
    },
    onLost: (reason) => {
      this.#abandon(reason);
    },
  };

  constructor(parts: SupervisorParts) {
    this.#parts = parts;
    this.#health = new GuestHealth(parts.log);
    this.#publisher = new Publisher(parts);
    this.#replica = new ReplicaWatch(parts.launch.shared_disks, (trouble) => {
      this.#publisher.noteDisks(trouble);
    });
    this.#takeover = new Takeover(parts.ledger, parts.log);
    this.#local = new LocalEngine(parts, this.#takeover, this.#health);
    this.#remains = new Remains(parts.launch, parts.log);
    this.#guardian = new Guardian(parts.launch, parts.ledger, parts.log, {
      status: () => this.#wardStatus(),
      outdate: (...order) => this.#demoter.exclusively(() => this.#outdate(...order)),
      enterSolo: (solo) => this.#demoter.exclusively(() => this.#enterSolo(solo)),
      giveUp: (reason) => {
        this.#abandon(new AgentError('refused', reason));
      },
    });
    this.#promoter = new Promoter(parts, this.#publisher, this.#guardian, {
      running: () => this.#running(),
      observe: (session) => this.#local.observe(session),
      endTakeover: () => this.#endTakeover(),
      mayGoOn: () => this.#phase === 'running' && !this.#stopper.isWanted,
    });
    this.#demoter = new Demoter(parts, this.#mailbox, this.#guardian, this.#health, {
      begin: () => this.#beginDemotion(),
      observe: (session) => this.#local.observe(session),
      follow: (session, engine) => this.#follow(session, engine),
      endGuest: (reason) => this.#endGuest(reason),
      end: (had) => this.#endDemotion(had),
    });
    this.#stopper = new Stopper(parts, this.#mailbox, this.#local, {
      isRunning: () => this.#phase === 'running',
      begin: () => this.#beginStop(),
      hasLeft: (generation) => this.#guardian.hasLeft(generation),
      end: async () => {
        await Promise.all([this.#publisher.withdrawn(), this.#guardian.withdraw()]);
      },
    });
  }

  /** Starts the engine, or finds the one of an earlier supervisor. What goes wrong is kept for who asks. */
  async boot(): Promise<void> {
    await this.#mailbox.run(async () => {
      try {
        await this.#boot();
      } catch (error) {
        const failure = toAgentError(error, 'engine-failed');
        // The engine was there before this supervisor: it is not a start that failed.
        if (this.#phase === 'lost') return;
        this.#phase = 'failed';
        this.#failure = failure;
        this.#parts.log.error({ code: failure.code }, failure.message);
      }
    });
  }

  /** Looks at everything again; called about once a second, and skipped while something else is under way. */
  tick(): void {
    if (this.#phase === 'lost') void this.#guardian.watch();
    if (this.#phase !== 'running') return;
    if (this.#takeover.isForsaken) this.#parkForsaken();
    // A demote has the mailbox, and may wait for just that.
    if (this.#demoter.isUnderWay) {
      this.#followSoon();
      void this.#guardian.watch();
    }
    if (this.#mailbox.idle) this.#refreshSoon();
    // A write that hangs holds up everything; but a promotion that waits for the disk may still come to something.
    else if (!this.#parts.ledger.writable && !this.#promoter.isUnderWay) this.#publish();
  }

  async status(): Promise<Record<string, unknown>> {
    const { session } = this.#local;
    let engine: EngineStatus | undefined;
    let silence: string | undefined;
    if (session && ['starting', 'running', 'stopping'].includes(this.#phase)) {
      try {
        engine = await session.status();
      } catch (error) {
        silence = messageOf(error);
      }
    }
    return describe(this.#parts, this.#publisher, this.#health, {
      phase: this.#phase === 'running' && !this.#isIntroduced ? 'starting' : this.#phase,
      engine,
      verdict: this.#verdict(engine, silence),
      failure: this.#failure,
    });
  }

  /** What is known of the other node, and what is done about it. */
  async fencing(): ReturnType<Guardian['explain']> {
    const told = await this.#guardian.explain();
    // A node without an engine has nothing to say about that.
    const boot = await this.#promoter.explainColdStart().catch(() => undefined);
    return boot === undefined ? told : { ...told, seen: [...told.seen, boot] };
  }

  /** Has QEMU say how the guest is. @throws AgentError refused: it has stopped the guest for good; else it did not say */
  check(timeoutMs: number): Promise<void> {
    return this.#running().checkGuest(timeoutMs);
  }

  /** Pacemaker may have forgotten what this node had said. */
  async repeat(): Promise<void> {
    await this.#publisher.repeat();
  }

  /** What who talks to the guest found: why it is sick, or that it is not. */
  noteHealth(sick: string | null): void {
    this.#health.note(sick);
  }

  /** Why this host may be about to fail, or that nothing says so. */
  noteHost(trouble: string | null): void {
    this.#publisher.noteHost(trouble);
    this.#refreshSoon();
  }

  /** @returns how; `already` if the guest runs here. */
  promote(timeoutMs: number): Promise<Promoted> {
    const deadline = monotonic() + timeoutMs;
    return this.#mailbox.run(async () => {
      const { ledger, score } = this.#parts;
      let how;
      try {
        how = await this.#promoter.promote(deadline);
        if (how !== 'already') this.#health.forget();
        this.#local.notePromoted(true);
        forgetDegraded(this.#parts.paths.run_dir);
      } finally {
        // Only if the disk had taken it away: a failover waits for nothing.
        if (score.wanted === null || !ledger.writable) await this.#tellScore();
      }
      // Pacemaker waits for the answer, and the guest runs: score and record follow on their own.
      this.#refreshSoon();
      return how;
    });
  }

  /** What Pacemaker does next it decides by the score: it is there before the answer, unless the cluster hangs. */
  async #tellScore(): Promise<void> {
    await this.#refresh().catch(() => undefined);
    await this.#parts.score.settle(limits.cluster_tool_ms);
  }

  /** `shutdownMs`: how long a guest that is not handed over, as one that is sick, has to power itself off. */
  demote(timeoutMs: number, shutdownMs: number, mode: ShutdownMode): Promise<void> {
    const now = monotonic();
    return this.#demoter.demote({ mode, shutdown: now + shutdownMs, end: now + timeoutMs });
  }

  async #beginDemotion(): Promise<EngineSession | undefined> {
    forgetDegraded(this.#parts.paths.run_dir);
    await this.#endTakeover();
    return this.#phase === 'running' ? this.#local.session : undefined;
  }

  async #endDemotion(had: EngineStatus['role']): Promise<void> {
    if (had === 'secondary') {
      if (this.#promoter.takeFailure()) this.#offerAgain();
      return;
    }
    this.#local.notePromoted(false);
    this.#health.forget();
    await this.#tellScore();
  }

  /** A promote has failed and, with on-fail=demote, this one is demoted: Pacemaker tries again when something changes only. */
  #offerAgain(): void {
    setTimeout(() => {
      // Behind a promotion that is under way: the score of a guest that runs must not be gone for a moment.
      void this.#mailbox.run(() => {
        if (this.#phase === 'running' && !this.#stopper.isWanted && !this.#local.wasPromoted)
          this.#parts.score.renew();
        return Promise.resolve();
      });
    }, limits.promote_again_ms);
  }

  /** Parameters were changed, and the VM runs on without that. */
  noteUnheeded(why: string): void {
    this.#unheeded = why;
    this.#parts.log.error(why);
  }

  /** What a running VM takes as it is; a later supervisor begins with it too. */
  reload({ tuning, log_level }: Reloadable): Promise<void> {
    return this.#mailbox.run(async () => {
      const { paths, log } = this.#parts;
      await this.#running().reload(tuning, log_level);
      await saveReload(paths, { tuning, log_level });
      this.#unheeded = undefined;
      log.level = log_level;
      log.info({ tuning, log_level }, 'reloaded');
    });
  }

  /** See {@link Stopper.stop}. */
  stop(shutdownMs: number, mode: ShutdownMode): Promise<void> {
    return this.#stopper.stop(shutdownMs, mode);
  }

  #beginStop(): boolean {
    const wasLost = this.#phase === 'lost';
    this.#phase = 'stopping';
    this.#publisher.withdraw();
    return wasLost;
  }

  async #boot(): Promise<void> {
    const earlier = await this.#local.findEarlier();
    if (earlier) await this.#adopt(earlier);
    else await this.#local.start(this.#owner);
    this.#phase = 'running';
    // What was attached to runs, whatever the first look runs into; it is not the last one.
    if (earlier) this.#refreshSoon();
    else {
      await this.#refresh();
      await this.#parts.score.settle(limits.cluster_tool_ms);
    }
    this.#isIntroduced = true;
  }

  /** @throws AgentError engine-failed: it is lost, and what was left of it has been killed */
  async #adopt(earlier: EarlierEngine): Promise<void> {
    const { ledger } = this.#parts;
    this.#takeover.resume(earlier.ahead_since);
    const lost = await this.#local.attach(earlier, this.#owner);
    // The disk may hang. Until it answers a monitor hears from the engine how the guest is.
    await ledger.openBeside();
    if (!earlier.is_recorded) this.#local.notePromoted(ledger.known().role === 'primary');
    if (lost) {
      this.#lose(lost);
      await this.#remains.endProcesses([earlier.engine, ...(earlier.qemu ? [earlier.qemu] : [])]);
    }
    await this.#local.record();
    if (lost) throw lost;
  }

  #onEvent(event: Parameters<SessionOwner['onEvent']>[0]): void {
    this.#parts.log.info({ event }, 'engine event');
    if (event.event === 'state') this.#health.see(event);
    if (event.event === 'state' && event.state === 'handed-over') this.#takeOver();
    if (event.event === 'peer-outdated') this.#guardian.noteFarewell(event.generation);
    if (event.event === 'guest-ended') this.#demoter.noteEnded(event.generation);
    if (event.event === 'fatal') {
      if (event.disks_refuse) this.#local.noteAnswered();
      return;
    }
    if (this.#demoter.isUnderWay) this.#followSoon();
    this.#refreshSoon();
    if (event.event !== 'state' || event.state === 'frozen') void this.#guardian.watch();
  }

  #takeOver(): void {
    this.#soon(async () => {
      const { session } = this.#local;
      if (this.#phase === 'running' && session && !this.#stopper.isWanted)
        await this.#takeover.begin(session, () => this.#local.record());
    });
  }

  /** Pacemaker has come; true: to a guest that had gone on before. */
  async #endTakeover(): Promise<boolean> {
    if (!this.#takeover.isAhead) return false;
    this.#takeover.end();
    // Before the answer: a later supervisor would take the guest for one that nobody promotes.
    await this.#local.record();
    return true;
  }

  /** It is not lost: a promote goes on with it. */
  #parkForsaken(): void {
    this.#soon(async () => {
      if (this.#phase !== 'running' || !this.#takeover.isForsaken) return;
      const outcome = await this.#running().demote(1);
      this.#parts.log.warn({ outcome }, 'no promote followed the switchover; paused the guest');
      await this.#refresh();
    });
  }

  /** During a demote: a replica that the guest is to be handed over to. */
  #followSoon(): void {
    const { session } = this.#local;
    if (!session) return;
    void this.#demoter
      .exclusively(async () => this.#follow(session, await session.status()))
      .catch((error: unknown) => {
        this.#parts.log.warn(messageOf(error));
      });
  }

  #refreshSoon(): void {
    this.#soon(() => this.#refresh());
  }

  /** Behind what is under way; what goes wrong is logged. */
  #soon(work: () => Promise<void>): void {
    void this.#mailbox.run(work).catch((error: unknown) => {
      // The ledger has told of it, once.
      if (error !== this.#parts.ledger.failure) this.#parts.log.warn(messageOf(error));
    });
  }

  /** Observe the engine, then write what follows: disk first, then record and scores. */
  async #refresh(): Promise<void> {
    const { session } = this.#local;
    if (this.#phase !== 'running' || !session) return;
    const engine = await this.#local.observe(session);
    this.#replica.look(session, engine);
    try {
      const { ledger } = this.#parts;
      await this.#follow(session, engine);
      // A frozen one is about to go on alone, which begins with a write.
      const isCountedOn = engine.role === 'secondary' || engine.state === 'frozen';
      if (isCountedOn || !ledger.writable) await ledger.probe();
    } finally {
      // A full disk must not leave the cluster with a score that no longer holds.
      if (engine.state === 'empty') await this.#publisher.askPeerDisks();
      this.#publish();
      // Also then somebody has to look who may go on.
      if (this.#guardian.isNeeded(engine)) void this.#guardian.watch();
    }
    await this.#local.record();
    const better = await whereDisksAnswer(this.#parts.launch, engine);
    if (better !== undefined)
      this.#abandon(
        new AgentError(
          'engine-failed',
          `the guest's disks are unresponsive on this node: failing over to ${better}`,
        ),
      );
  }

  /** The disk follows the engine. The other node gets no replica before this one has no right to boot the guest alone any more. */
  async #follow(session: EngineSession, engine: EngineStatus): Promise<void> {
    // One that is alone gets no replica yet, so its disk keeps the right to boot it.
    if (this.#takeover.isAhead && (engine.state === 'solo' || engine.state === 'syncing')) return;
    await this.#parts.ledger.saveAfter(engine);
    const isMade = engine.state === 'syncing' || (engine.state === 'frozen' && engine.peer.connected);
    if (isMade) await session.admitReplica(engine.generation);
  }

  async #wardStatus(): Promise<EngineStatus | undefined> {
    if (this.#phase === 'lost' && this.#remains.areGone) return undefined;
    return await this.#running().status();
  }

  /** The engine first: a disk that says outdated beside a replica that is acknowledged would keep it from being promoted. */
  async #outdate(through: number, until: number): Promise<void> {
    if ((await this.#wardStatus()) !== undefined) {
      if (monotonic() > until)
        throw new AgentError(
          'unavailable',
          'replica not marked outdated: the liveness check of the requesting node has expired',
        );
      await this.#running().outdate(through);
    }
    await this.#parts.ledger.outdate(through);
  }

  async #enterSolo(solo: Solo): Promise<void> {
    if (this.#stopper.isWanted) throw new AgentError('refused', 'the guest is being shut down');
    await goOnAlone(this.#running(), this.#parts, solo);
    if (!this.#demoter.isUnderWay) await this.#refresh();
  }

  #publish(): void {
    // Of one that is ahead no operation is recorded that would say that it ran: its replica must not be promoted before it has ended.
    const mayRun = this.#phase === 'lost' && this.#takeover.isAhead && !this.#remains.areGone;
    this.#publisher.publish(this.#phase, this.#local.seen, mayRun);
  }

  #running(): EngineSession {
    const { session } = this.#local;
    if (this.#phase === 'running' && session) return session;
    throw (
      this.#failure ??
      new AgentError('not-running', `${this.#parts.launch.resource} does not run on this node`)
    );
  }

  #abandon(reason: AgentError): void {
    this.#lose(reason);
    void this.#mailbox.run(() => this.#cleanUpLost());
  }

  /** At once, not in the mailbox: every moment that the score stays, Pacemaker would restart here what runs there. */
  #lose(reason: AgentError): void {
    if (this.#phase === 'stopping') return;
    this.#phase = 'lost';
    this.#failure = reason;
    this.#parts.score.want(null);
    this.#publish();
    this.#parts.log.error({ code: reason.code }, `the engine is lost: ${reason.message}`);
    // The other copy may be the last one now.
    void this.#guardian.withdraw();
    this.#reportLoss();
  }

  async #cleanUpLost(): Promise<void> {
    await this.#remains.end(this.#local.session);
    this.#publish();
    await this.#local.record();
  }

  async #endGuest(reason?: AgentError): Promise<void> {
    if (reason) this.#lose(reason);
    const { session } = this.#local;
    await this.#remains.endForDemote(session, this.#local).finally(() => this.#local.record());
    this.#local.notePromoted(false);
    await this.#local.record();
    // A score that is still there when the demote is done would have the same node promoted again.
    await this.#parts.score.settle(limits.cluster_tool_ms);
    this.#reportLoss();
  }

  #reportLoss(): void {
    this.#remains.report(() => ({ phase: this.#phase, was_promoted: this.#local.wasPromoted }));
  }

  #verdict(engine: EngineStatus | undefined, silence: string | undefined): MonitorVerdict {
    return decideMonitor({
      phase: this.#phase,
      engine,
      was_promoted: this.#local.wasPromoted,
      is_ahead: this.#takeover.isAhead,
      is_demoted: this.#local.isDemoted,
      sync: this.#parts.ledger.durable?.sync,
      report_due: this.#remains.isReportDue,
      unheeded: this.#unheeded,
      failure: this.#failure?.message ?? silence,
    });
  }
}
