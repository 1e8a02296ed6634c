import type { Logger } from 'pino';
import { monotonic } from '../common/clock.js';
import { EngineRefusal } from '../engine/client.js';
import type { EngineStatus } from '../engine/messages.js';
import { AgentError, messageOf, toAgentError } from '../common/error.js';
import { limits } from '../common/limits.js';
import type { ResourcePaths } from '../common/paths.js';
import { identify, type ProcessIdentity } from '../common/process-identity.js';
import { initialState, sameState, type DurableState, type DurableStore } from './durable-state.js';
import { durableAfter, durableAtStop, isJournalSuperseded, type EngineView } from './durable-transition.js';
import type { Launch } from './launch.js';
import { SerialQueue } from '../common/serial-queue.js';
import { writeProcessRecord } from './process-record.js';

/** Owns state.json, which survives a host crash, and processes.json, which `stop` uses. */
export class StateStore {
  readonly #paths: ResourcePaths;
  readonly #launch: Launch;
  readonly #store: DurableStore;
  readonly #log: Logger;
  #durable: DurableState | undefined;
  #recorded = '';
  #self: ProcessIdentity | undefined;
  #failure: AgentError | undefined;
  #writingSince: number | undefined;
  #triedAt = 0;
  readonly #writes = new SerialQueue();

  constructor(paths: ResourcePaths, launch: Launch, store: DurableStore, log: Logger) {
    this.#paths = paths;
    this.#launch = launch;
    this.#store = store;
    this.#log = log;
  }

  /** Undefined until the store is opened. */
  get durable(): DurableState | undefined {
    return this.#durable;
  }

  /**
   * Opens the store before an engine starts.
   * @throws AgentError state-unusable: the engine must not start
   */
  async open(): Promise<void> {
    this.#durable = await this.#store.open(this.#launch.vm_uuid, this.#launch.copies);
    this.#triedAt = monotonic();
  }

  /**
   * Opens the store for a running engine. A damaged state.json is rebuilt from the engine status, and the guest keeps
   * running.
   */
  async openForRunningEngine(): Promise<void> {
    try {
      const found = await this.#store.load();
      if (found?.vm_uuid === this.#launch.vm_uuid) {
        this.#durable = found;
        return;
      }
      this.#log.error(
        'state.json is missing or belongs to another VM; rebuilding it from the running engine',
      );
    } catch (error) {
      this.#log.error(messageOf(error));
    }
    this.#durable = initialState(this.#launch.vm_uuid, this.#launch.copies);
  }

  known(): DurableState {
    if (!this.#durable) throw new AgentError('state-unusable', 'state.json was never opened');
    return this.#durable;
  }

  /**
   * Writes only on change.
   * @throws AgentError state-unusable: the old state remains
   */
  save(change: Partial<DurableState>): Promise<DurableState> {
    return this.#change((known) => ({ ...known, ...change }));
  }

  /** Serializes updates, because a demote and the fencing coordinator write concurrently. */
  #change(from: (known: DurableState) => DurableState | Promise<DurableState>): Promise<DurableState> {
    return this.#writes.run(async () => {
      const next = await from(this.known());
      if (!sameState(this.known(), next)) await this.#write(next);
      return this.known();
    });
  }

  /** Why the last write failed, if it did. */
  get failure(): AgentError | undefined {
    return this.#failure;
  }

  /** Whether the last write succeeded and no write is stalled. */
  get writable(): boolean {
    const since = this.#writingSince;
    return this.#failure === undefined && (since === undefined || monotonic() - since < limits.disk_stuck_ms);
  }

  /**
   * Rewrites the state every few seconds. A promotion starts with a write, so a full disk must be detected before
   * Pacemaker selects this node.
   * @throws AgentError state-unusable
   */
  async probe(): Promise<void> {
    if (monotonic() - this.#triedAt < limits.disk_probe_ms) return;
    await this.#writes.run(() => this.#write(this.known()));
  }

  async #write(next: DurableState): Promise<void> {
    this.#triedAt = monotonic();
    this.#writingSince = this.#triedAt;
    try {
      this.#durable = await this.#store.write(next);
      if (this.#failure) this.#log.info('state.json can be written again');
      this.#failure = undefined;
    } catch (error) {
      if (!this.#failure) this.#log.error(messageOf(error));
      this.#failure = toAgentError(error, 'state-unusable');
      throw error;
    } finally {
      this.#writingSince = undefined;
    }
  }

  /** Persists the state that follows from this engine status. */
  async saveAfter(engine: EngineStatus): Promise<DurableState> {
    if (this.#durable?.journal !== undefined && isJournalSuperseded(this.#durable.journal, engine))
      await this.discardJournal();
    return await this.#change((known) => {
      const next = durableAfter(known, engine, this.#launch.node, engine.peer.node);
      // state.json was rebuilt while the guest runs on a journal.
      if (engine.role === 'primary' && engine.journal)
        return { ...next, journal: next.journal ?? engine.generation - 1 };
      return this.#store.withoutMergedJournal(next);
    });
  }

  /** Persists the state of an instance that stops. Its journal may have been merged since the last status. */
  saveAtStop(engine: EngineView | undefined): Promise<DurableState> {
    return this.#change((known) => this.#store.withoutMergedJournal(durableAtStop(known, engine)));
  }

  /** Gives up a failover journal that must never reach the disks. @throws AgentError state-unusable */
  async discardJournal(): Promise<void> {
    await this.save({ journal: undefined });
    await this.#store.removeJournal();
    this.#log.warn('discarded the failover journal, because another node has run the guest since');
  }

  /**
   * Persists a new generation and then tells the engine, so that a used number is never reused. The write is rolled
   * back only if the engine is not told, or refuses without changing anything.
   * @param begun has sync `protected` if a replica already exists, which forbids a cold boot without the peer
   * @param obstacle a final check that runs after the write, which can be slow
   * @throws AgentError unavailable: the final check failed
   */
  async beginGeneration(
    begun: {
      readonly generation: number;
      readonly sync: 'solo' | 'protected';
      readonly outdated_through?: number;
      readonly journal?: number | undefined;
    },
    commandEngine: () => Promise<void>,
    obstacle: () => Promise<string | undefined> = () => Promise.resolve(undefined),
  ): Promise<void> {
    const before = this.known();
    // `#write` logs a failed rollback, and the next refresh corrects the file.
    const rollBack = () => this.save({ journal: undefined, ...before }).catch(() => undefined);
    await this.save({ ...begun, owner: this.#launch.node, role: 'primary' });
    const why = await obstacle();
    if (why !== undefined) {
      await rollBack();
      throw new AgentError('unavailable', why);
    }
    try {
      await commandEngine();
    } catch (error) {
      if (error instanceof EngineRefusal && error.nothing_changed) await rollBack();
      throw error;
    }
  }

  /** Another node has begun this generation. @throws AgentError state-unusable */
  async noteUsed(generation: number): Promise<void> {
    await this.#change((known) => ({ ...known, generation: Math.max(known.generation, generation) }));
  }

  /**
   * Permanently forbids promoting a replica up to this generation.
   * @throws AgentError state-unusable
   */
  async outdate(through: number): Promise<void> {
    await this.#change((known) => ({
      ...known,
      outdated_through: Math.max(known.outdated_through, through),
      ...(known.generation <= through ? { role: 'secondary', sync: 'outdated' } : {}),
    }));
  }

  /** Records the processes that `stop` must kill if they do not respond. */
  async record(
    engine: ProcessIdentity | undefined,
    qemu: ProcessIdentity | undefined,
    promoted: boolean,
    aheadSince?: number,
    writesLate = false,
  ): Promise<void> {
    const supervisor = (this.#self ??= identify(process.pid));
    const record = {
      ...(supervisor ? { supervisor } : {}),
      ...(engine ? { engine } : {}),
      ...(qemu ? { qemu } : {}),
      promoted,
      ...(aheadSince === undefined ? {} : { ahead_since: aheadSince }),
      ...(writesLate ? { writes_late: true } : {}),
    };
    const text = JSON.stringify(record);
    if (text === this.#recorded) return;
    await writeProcessRecord(this.#paths, record);
    this.#recorded = text;
  }
}
