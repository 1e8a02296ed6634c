import { monotonic } from '../../common/clock.js';
import { NO_GENERATIONS } from '../../common/era.js';
import { AgentError, messageOf, toAgentError } from '../../common/error.js';
import { isAlive, type ProcessIdentity } from '../../common/process-identity.js';
import type { EngineStatus } from '../../engine/messages.js';
import { ownGenerations } from '../boot/decide-rejoin.js';
import { hasForeignReplica } from '../boot/foreign-replica.js';
import { EngineSession, type SessionOwner } from '../process/engine-session.js';
import type { GuestHealth } from '../health/guest-health.js';
import { disksHang } from '../health/hanging-disks.js';
import { findProcesses, readProcessRecord, type ProcessRecord } from '../../state/process-record.js';
import type { EarlyResume } from './early-resume.js';
import type { SupervisorParts } from '../cluster/parts.js';

/** An engine left by a supervisor that crashed. */
export type EarlierEngine = ProcessRecord & {
  readonly engine: ProcessIdentity;
  /** False if the record was lost and the engine was found by its command line. */
  readonly is_recorded: boolean;
};

/** Starts or attaches to this node's engine, caches its status and maintains its process record. */
export class LocalEngine {
  readonly #parts: SupervisorParts;
  readonly #earlyResume: EarlyResume;
  readonly #health: GuestHealth;
  #session: EngineSession | undefined;
  #seen: EngineStatus | undefined;
  #seenAt: number | undefined;
  #wasPromoted = false;
  #isDemoted = false;
  #mayWriteLate = false;
  /** The last write of the record failed. */
  #unrecorded = false;

  constructor(parts: SupervisorParts, earlyResume: EarlyResume, health: GuestHealth) {
    this.#parts = parts;
    this.#earlyResume = earlyResume;
    this.#health = health;
  }

  get session(): EngineSession | undefined {
    return this.#session;
  }

  /** The last observed status. */
  get seen(): EngineStatus | undefined {
    return this.#seen;
  }

  get seenAt(): number | undefined {
    return this.#seenAt;
  }

  /** The instance is promoted, or was promoted when the engine died. */
  get wasPromoted(): boolean {
    return this.#wasPromoted;
  }

  /** The last role change was a demotion. */
  get isDemoted(): boolean {
    return this.#isDemoted;
  }

  /** Shared disks were hung at the last status. Pending writes may still reach them after all local processes exit. */
  get mayWriteLate(): boolean {
    return this.#mayWriteLate;
  }

  /** Records that no write is pending: the engine's last write completed or failed. */
  noteWritesSettled(): void {
    this.#mayWriteLate = false;
  }

  notePromoted(is: boolean): void {
    this.#wasPromoted = is;
    this.#isDemoted = !is;
  }

  /** Finds an existing engine even without a valid record, so that a second one is never started. */
  async findEarlier(): Promise<EarlierEngine | undefined> {
    const { paths } = this.#parts;
    const record = await readProcessRecord(paths);
    this.#wasPromoted = record.promoted;
    this.#mayWriteLate = record.writes_late === true;
    const engine = record.engine ?? (await findProcesses(paths, 'engine'))[0];
    return engine && { ...record, engine, is_recorded: record.engine !== undefined };
  }

  /** @returns the error if the engine is dead or unresponsive */
  async attach({ engine, qemu }: EarlierEngine, owner: SessionOwner): Promise<AgentError | undefined> {
    const { paths, log } = this.#parts;
    try {
      if (!isAlive(engine)) throw new AgentError('engine-failed', 'engine and supervisor ended unexpectedly');
      this.#session = await EngineSession.attach(engine, qemu, paths, owner, log);
    } catch (error) {
      return toAgentError(error, 'engine-failed');
    }
    await this.record();
    return undefined;
  }

  /** @throws AgentError state-unusable before the engine starts, or the engine's error */
  async start(owner: SessionOwner): Promise<void> {
    const { paths, stateStore, log, engine_executable: executable } = this.#parts;
    await this.record();
    await stateStore.open();
    const durable = stateStore.known();
    // A primary may connect before the boot gate's first check.
    const isForeign = durable.generation === 0 && (await hasForeignReplica(this.#parts).catch(() => true));
    const generations = {
      ...(isForeign ? NO_GENERATIONS : ownGenerations(this.#parts.launch, durable)),
      outdated_through: durable.outdated_through,
    };
    const note = (engine: ProcessIdentity) => stateStore.record(engine, undefined, false);
    this.#session = await EngineSession.start(executable, generations, paths, owner, log, note);
  }

  /** @throws AgentError if the engine does not respond */
  async observe(session: EngineSession): Promise<EngineStatus> {
    const engine = await session.status();
    this.#seen = engine;
    this.#seenAt = monotonic();
    this.#health.see(engine);
    this.#earlyResume.see(engine);
    this.#mayWriteLate = this.#parts.launch.shared_disks.length > 0 && disksHang(engine);
    this.#wasPromoted = engine.role === 'primary' && engine.state !== 'ended' && !this.#earlyResume.isPending;
    return engine;
  }

  /** Never throws, because a full disk must not stop the guest. Unrecorded processes are found by their command lines. */
  async record(): Promise<void> {
    try {
      const { engine, qemu } = this.#session ?? {};
      await this.#parts.stateStore.record(
        engine,
        qemu,
        this.#wasPromoted,
        this.#earlyResume.since,
        this.#mayWriteLate,
      );
      this.#unrecorded = false;
    } catch (error) {
      if (!this.#unrecorded) this.#parts.log.error(messageOf(error));
      this.#unrecorded = true;
    }
  }
}
