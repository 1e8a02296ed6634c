import { setTimeout as sleep } from 'node:timers/promises';
import { monotonic } from '../common/clock.js';
import { AgentError, messageOf } from '../common/error.js';
import { limits } from '../common/limits.js';
import type { EngineStatus } from '../engine/messages.js';
import { askHeir } from './ask-heir.js';
import { awaitHeir } from './await-heir.js';
import type { EndOfGuest } from './end-sick-guest.js';
import type { EngineSession } from './engine-session.js';
import type { Guardian } from './guardian.js';
import type { GuestHealth } from './guest-health.js';
import { whereDisksAnswer } from './hanging-disks.js';
import { Mailbox } from './mailbox.js';
import type { PublisherParts } from './publisher.js';

/** The supervisor's part. */
export interface Demotable {
  /** Its turn has come. @returns the engine; nothing if none runs here */
  begin(): Promise<EngineSession | undefined>;
  observe(session: EngineSession): Promise<EngineStatus>;
  /** The disk follows the engine. */
  follow(session: EngineSession, engine: EngineStatus): Promise<void>;
  /** Kills what is left of the guest, and for `reason` what runs. @throws AgentError survivor */
  endGuest(reason?: AgentError): Promise<void>;
  /** It is over, and this is what this node had. */
  end(had: EngineStatus['role']): Promise<void>;
}

/**
 * A demotion, from the order to the last word on the disk. It holds the supervisor's mailbox, and may have to wait for what the
 * guardian does about the other node: that is done beside it.
 */
export class Demoter {
  readonly #parts: PublisherParts;
  readonly #mailbox: Mailbox;
  readonly #guardian: Guardian;
  readonly #health: GuestHealth;
  readonly #node: Demotable;
  readonly #beside = new Mailbox();
  #isUnderWay = false;
  /** The generation in which the guest powered off. */
  #endedGeneration: number | undefined;

  constructor(
    parts: PublisherParts,
    mailbox: Mailbox,
    guardian: Guardian,
    health: GuestHealth,
    node: Demotable,
  ) {
    this.#parts = parts;
    this.#mailbox = mailbox;
    this.#guardian = guardian;
    this.#health = health;
    this.#node = node;
  }

  get isUnderWay(): boolean {
    return this.#isUnderWay;
  }

  /** Behind what is under way, but not behind a demotion. */
  exclusively<Result>(work: () => Promise<Result>): Promise<Result> {
    return (this.#isUnderWay ? this.#beside : this.#mailbox).run(work);
  }

  noteEnded(generation: number): void {
    this.#endedGeneration = generation;
  }

  demote(until: EndOfGuest): Promise<void> {
    this.#isUnderWay = true;
    void this.#guardian.watch();
    return this.#mailbox
      .run(() => this.#demote(until))
      .finally(() => {
        this.#isUnderWay = false;
      });
  }

  async #demote(until: EndOfGuest): Promise<void> {
    const session = await this.#node.begin();
    if (!session) {
      // A dead guest counts as demoted. From now on, monitor reports "not running".
      await this.#node.endGuest();
      return;
    }
    const engine = await this.#node.observe(session).catch((error: unknown) => messageOf(error));
    if (typeof engine === 'string' || engine.data_thread_idle_ms > limits.data_thread_stuck_ms) {
      const why = typeof engine === 'string' ? engine : "the engine's data thread is stuck";
      const reason = `${why}: killed the engine to allow a failover`;
      await this.#node.endGuest(new AgentError('engine-failed', reason));
      return;
    }
    if (engine.role === 'primary') {
      const better = await this.#giveAwayInTime(session, engine, until);
      if (better !== undefined) {
        const reason = `the guest's disks are unresponsive: killed the guest to fail over to ${better}`;
        await this.#node.endGuest(new AgentError('engine-failed', reason));
        return;
      }
    }
    await this.#node.end(engine.role);
  }

  /** @returns the node to fail over to, if hung disks block the switchover */
  async #giveAwayInTime(
    session: EngineSession,
    engine: EngineStatus,
    until: EndOfGuest,
  ): Promise<string | undefined> {
    let isOver = false;
    const given = this.#giveAway(session, engine, until).finally(() => {
      isOver = true;
    });
    const look = async (): Promise<string | undefined> => {
      const seen = await this.#node.observe(session);
      return await whereDisksAnswer(this.#parts.launch, seen);
    };
    const hangs = async (): Promise<string | undefined> => {
      for (;;) {
        await sleep(limits.tick_ms);
        if (isOver) return undefined;
        const better = await look().catch(() => undefined);
        if (better !== undefined) return better;
      }
    };
    // Ignore a switchover error that arrives after the disk check has won the race.
    given.catch(() => undefined);
    return await Promise.race([given.then(() => undefined), hangs()]);
  }

  /** A powered-off or unprotected guest remains the newest copy. Only a switchover makes it outdated. */
  async #giveAway(session: EngineSession, engine: EngineStatus, until: EndOfGuest): Promise<void> {
    const { launch, ledger, score } = this.#parts;
    await this.#node.follow(session, engine);
    const ended = await this.#health.endIfSick(session, engine, until);
    if (ended) {
      await ledger.saveAfter(ended);
      return;
    }
    if (engine.state === 'ended') return;
    // Pacemaker schedules its next action by the score. Remove it while the guest still runs, to keep the downtime
    // short.
    let swapGeneration: number | undefined;
    if (engine.state === 'protected') {
      score.want(null);
      [swapGeneration] = await Promise.all([
        askHeir(launch.resource, engine.peer.node, ledger.known().generation),
        score.settle(limits.cluster_tool_ms),
        awaitHeir(session, this.#guardian, monotonic() + (until.end - monotonic()) / 2),
      ]);
    }
    await this.#handOver(session, until, swapGeneration);
  }

  /**
   * Hands the guest over to the secondary, which may be unreachable if the guest is frozen. The fencing coordinator
   * runs concurrently. Once no peer can resume the guest, it stays here for a later promote or stop.
   */
  async #handOver(
    session: EngineSession,
    until: EndOfGuest,
    swapGeneration: number | undefined,
  ): Promise<void> {
    const { ledger, log } = this.#parts;
    const outcome = await session.demote(Math.max(until.end - monotonic(), 1), swapGeneration);
    log.info({ outcome }, 'demoted');
    // Drain concurrent fencing steps, so that the demote writes state.json last.
    this.#isUnderWay = false;
    await this.#beside.run(() => Promise.resolve());
    // After a role reversal this engine holds the replica, unless it has died since.
    const replica = outcome === 'swapped' ? await session.status().catch(() => undefined) : undefined;
    if (replica) {
      await ledger.saveAfter(replica);
      return;
    }
    // A guest that powered off meanwhile has ended its generation, so this node may boot it again.
    const { sync: left, generation } = ledger.known();
    const hasEnded = outcome === 'discarded' && (left === 'clean' || this.#endedGeneration === generation);
    const sync = hasEnded ? 'clean' : 'outdated';
    await ledger.save({ role: 'secondary', sync: outcome === 'parked' ? 'solo' : sync });
  }
}
