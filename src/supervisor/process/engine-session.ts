import { setTimeout as sleep } from 'node:timers/promises';
import type { Logger } from 'pino';
import { awaitReady, startEngine, type AcceptedGenerations } from '../../engine/child.js';
import { EngineClient, withEngine } from '../../engine/client.js';
import { engineExitError, logSize, readExitReason } from '../../engine/exit-reason.js';
import type { DemoteOutcome, EngineEvent, EngineStatus, TuningChange } from '../../engine/messages.js';
import { OomWatch } from '../../engine/oom-watch.js';
import { endPriorityBoost, withPriorityBoost } from '../../engine/priority-boost.js';
import type { GenerationRange } from '../../common/era.js';
import { AgentError, messageOf } from '../../common/error.js';
import { limits } from '../../common/limits.js';
import type { ResourcePaths } from '../../common/paths.js';
import {
  awaitExit,
  identify,
  isAlive,
  isRunning,
  killAndWait,
  type ProcessIdentity,
} from '../../common/process-identity.js';
import { startTimeout } from '../../common/start-timeout.js';
import { childrenOf, storageDaemons } from '../../state/process-record.js';

export interface SessionOwner {
  onEvent(event: EngineEvent): void;
  /** Called once if the engine exits unexpectedly or becomes permanently unreachable. */
  onLost(reason: AgentError): void;
}

/**
 * The connection to one engine process. The supervisor either starts the engine or attaches after a supervisor crash.
 *
 *   start/attach ──► connected ──(connection ends, process lives)──► reconnecting ──► connected | lost
 *                        └────────(process ended)──► lost
 */
export class EngineSession {
  readonly engine: ProcessIdentity;
  readonly #paths: ResourcePaths;
  readonly #owner: SessionOwner;
  readonly #log: Logger;
  /** Where this engine's output starts in the shared log file. */
  readonly #logOffset: number;
  readonly #oomWatch = new OomWatch();
  /** Carries events and status. Each command uses its own connection, so a slow command blocks no other. */
  #events: EngineClient | undefined;
  #command: EngineClient | undefined;
  #qemu: ProcessIdentity | undefined;
  #over = false;

  private constructor(
    engine: ProcessIdentity,
    logOffset: number,
    paths: ResourcePaths,
    owner: SessionOwner,
    log: Logger,
  ) {
    this.engine = engine;
    this.#logOffset = logOffset;
    this.#paths = paths;
    this.#owner = owner;
    this.#log = log;
  }

  /**
   * @throws AgentError the engine's error if it exits before it is ready
   */
  static async start(
    executable: string,
    generations: AcceptedGenerations,
    paths: ResourcePaths,
    owner: SessionOwner,
    log: Logger,
    onStarted: (engine: ProcessIdentity) => Promise<void>,
  ): Promise<EngineSession> {
    const child = await startEngine(executable, generations, paths, log.level);
    const session = new EngineSession(child.identity, child.log_offset, paths, owner, log);
    await onStarted(child.identity);
    log.info({ engine_pid: child.identity.pid }, 'engine started');
    try {
      const ready = await awaitReady(child, paths.engine_socket, limits.engine_start_ms);
      await session.#use(ready);
    } catch (error) {
      session.#over = true;
      await session.kill();
      throw error instanceof AgentError ? session.#oomWatch.explain(error) : error;
    }
    void child.ended.then((reason) => {
      session.#lose(reason);
    });
    return session;
  }

  /** @throws AgentError if the engine does not respond. The caller decides whether to kill it. */
  static async attach(
    engine: ProcessIdentity,
    qemu: ProcessIdentity | undefined,
    paths: ResourcePaths,
    owner: SessionOwner,
    log: Logger,
  ): Promise<EngineSession> {
    const session = new EngineSession(engine, logSize(paths.engine_log), paths, owner, log);
    session.#qemu = qemu;
    endPriorityBoost(engine);
    await session.#use(await EngineClient.open(paths.engine_socket));
    log.info({ engine_pid: engine.pid }, 'attached to the engine of an earlier supervisor');
    return session;
  }

  get qemu(): ProcessIdentity | undefined {
    return this.#qemu;
  }

  /** @throws AgentError timeout, not-running, protocol */
  async status(): Promise<EngineStatus> {
    const events = this.#events;
    if (!events) throw new AgentError('not-running', 'the engine is not connected');
    // A dead engine closes its socket only after it has released the guest's memory.
    const check = setTimeout(() => {
      if (!isRunning(this.engine)) this.#loseToExit();
    }, limits.slow_request_ms);
    const status = await events.status().finally(() => {
      clearTimeout(check);
    });
    this.#oomWatch.seeAlive();
    if (status.qemu_pid !== null && status.qemu_pid !== this.#qemu?.pid)
      this.#qemu = identify(status.qemu_pid);
    return status;
  }

  /** See {@link EngineClient.takeOverDisks}. */
  takeOverDisks(...args: Parameters<EngineClient['takeOverDisks']>): Promise<void> {
    return withPriorityBoost(this.engine, () => this.#run((engine) => engine.takeOverDisks(...args)));
  }

  promote(...args: Parameters<EngineClient['promote']>): Promise<void> {
    return withPriorityBoost(this.engine, () => this.#run((engine) => engine.promote(...args)));
  }

  demote(...args: Parameters<EngineClient['demote']>): Promise<DemoteOutcome> {
    return this.#run((engine) => engine.demote(...args));
  }

  // The next three commands run concurrently with others, because a demote may be waiting for their effect.
  enterSolo(generation: number, connections: number | undefined): Promise<void> {
    return withEngine(this.#paths.engine_socket, (engine) => engine.enterSolo(generation, connections));
  }

  admitReplica(generation: number): Promise<void> {
    return withEngine(this.#paths.engine_socket, (engine) => engine.admitReplica(generation));
  }

  outdate(through: number): Promise<void> {
    return withEngine(this.#paths.engine_socket, (engine) => engine.outdate(through));
  }

  mergeJournal(path: string): Promise<void> {
    return withEngine(this.#paths.engine_socket, (engine) => engine.mergeJournal(path));
  }

  acceptGenerations({ first, last }: GenerationRange): Promise<void> {
    return withEngine(this.#paths.engine_socket, (engine) => engine.acceptGenerations(first, last));
  }

  /** Never throws. */
  announce(): Promise<void> {
    return withEngine(this.#paths.engine_socket, (engine) => engine.announce()).catch((error: unknown) => {
      this.#log.warn(`failed to announce the guest on its network: ${messageOf(error)}`);
    });
  }

  /** Asks the guest to power itself off. */
  pressPowerButton(): Promise<void> {
    return this.#run((engine) => engine.pressPowerButton());
  }

  agentShutdown(): Promise<void> {
    return this.#run((engine) => engine.agentShutdown());
  }

  /** Forces the guest off. The engine treats this like a guest power-off. */
  endGuest(): Promise<void> {
    return this.#run((engine) => engine.endGuest());
  }

  /**
   * Queries QEMU's run state, concurrently with other commands.
   * @throws EngineRefusal guest-broken
   */
  checkGuest(timeoutMs: number): Promise<void> {
    return withEngine(this.#paths.engine_socket, (engine) => engine.checkGuest(timeoutMs));
  }

  /** Changes replication settings until the engine exits. */
  configure(change: TuningChange): Promise<void> {
    return this.#run((engine) => engine.configure(change));
  }

  /** Stops waiting for the current command, so that `stop` does not queue behind a `demote`. */
  abandonCommand(): void {
    this.#command?.close();
  }

  /** Marks the engine's exit as expected, which suppresses `onLost`. */
  expectEnd(): void {
    this.#over = true;
  }

  /**
   * Makes the engine notify its peer and exit.
   * @throws AgentError if the engine does not respond
   */
  async stop(): Promise<void> {
    await this.#run((engine) => engine.stop());
  }

  /**
   * Sends SIGKILL to the engine, QEMU and their helpers.
   * @returns the processes still running at the timeout
   */
  async kill(timeoutMs: number = limits.kill_ms): Promise<readonly ProcessIdentity[]> {
    this.#over = true;
    // A respawned supervisor is a child of the engine, and must not kill itself.
    const children = (await childrenOf(this.engine.pid)).filter(({ pid }) => pid !== process.pid);
    const targets = [
      this.engine,
      ...(this.#qemu ? [this.#qemu] : []),
      ...(isAlive(this.engine) ? children : []),
      ...(await storageDaemons(this.#paths)),
    ];
    const survivors = await killAndWait(targets, timeoutMs, limits.exit_ms);
    this.#events?.close();
    this.#events = undefined;
    return survivors;
  }

  async #run<Result>(work: (engine: EngineClient) => Promise<Result>): Promise<Result> {
    return await withEngine(this.#paths.engine_socket, async (engine) => {
      this.#command = engine;
      try {
        return await work(engine);
      } finally {
        this.#command = undefined;
      }
    });
  }

  async #use(client: EngineClient): Promise<void> {
    this.#events = client;
    await client.subscribe(
      (event) => {
        this.#owner.onEvent(event);
        // Do not wait for the exit: freeing the guest's memory can take seconds.
        if (event.event === 'fatal') this.#lose(new AgentError('engine-failed', event.message));
      },
      (why) => {
        this.#events = undefined;
        void this.#reconnect(why);
      },
    );
  }

  /** Handles a closed connection. If the engine died, this happens before its exit status arrives. */
  async #reconnect(why: AgentError): Promise<void> {
    let isLate = false as boolean;
    startTimeout(() => (isLate = true), limits.engine_reconnect_ms);
    let pause = 1;
    while (!this.#over) {
      if (!isRunning(this.engine)) {
        // Wait briefly for the exit code, which is more precise than the log.
        await awaitExit([this.engine], 0, limits.exit_ms);
        await sleep(limits.exit_code_ms);
        this.#loseToExit();
        return;
      }
      if (isLate) {
        this.#lose(
          new AgentError(
            'engine-failed',
            `the engine is running, but its control socket is unreachable: ${why.message}`,
          ),
        );
        return;
      }
      try {
        await this.#use(await EngineClient.open(this.#paths.engine_socket));
        this.#log.warn({ why: why.message }, 'reconnected to the engine');
        return;
      } catch (error) {
        this.#log.debug({ error: messageOf(error) }, 'failed to reconnect to the engine');
      }
      await sleep(pause);
      pause = Math.min(pause * 2, limits.poll_ms);
    }
  }

  #loseToExit(): void {
    this.#lose(engineExitError({}, readExitReason(this.#paths.engine_log, this.#logOffset)));
  }

  #lose(reason: AgentError): void {
    if (this.#over) return;
    this.#over = true;
    this.#events?.close();
    this.#events = undefined;
    this.#owner.onLost(this.#oomWatch.explain(reason));
  }
}
