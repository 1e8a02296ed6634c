import type { Logger } from 'pino';
import { monotonic } from '../../common/clock.js';
import { limits } from '../../common/limits.js';
import type { EngineStatus } from '../../engine/messages.js';
import { nextGeneration } from '../../fencing/promotion/decide-promotion.js';
import type { EngineSession } from '../process/engine-session.js';
import { resumeGuest } from './resume-guest.js';
import type { StateStore } from '../../state/store.js';

/**
 * Resumes the guest on the switchover target before Pacemaker's promote, which may wait for other resources to stop.
 * No other node can run the guest (I3). The source stopped it permanently before offering it, and gave up independent
 * cold boots before this replica existed.
 *
 * A replica can also resume before its promote; see `operations/busy-failover.ts`.
 *
 * Until the promote, the only permitted replica is the one from a role reversal. Any other secondary would take this
 * node's Unpromoted role as proof that no guest runs here. The guest runs however late the promote is. The supervisor
 * demotes it only if the scheduler would.
 */
export class EarlyResume {
  readonly #stateStore: StateStore;
  readonly #log: Logger;
  #since: number | undefined;

  constructor(stateStore: StateStore, log: Logger) {
    this.#stateStore = stateStore;
    this.#log = log;
  }

  /** The monotonic time of the early resume, while the promote is pending. */
  get since(): number | undefined {
    return this.#since;
  }

  get isPending(): boolean {
    return this.#since !== undefined;
  }

  /** Restores the time that an earlier supervisor recorded. */
  resume(since: number | undefined): void {
    this.#since = since;
  }

  /**
   * Resumes the guest if it was handed over.
   * @param record saves `since` for a later supervisor
   * @returns the status from before the resume, or undefined if there was no guest to resume
   * @throws AgentError if the resume fails. The guest then waits for the promote.
   */
  async begin(session: EngineSession, record: () => Promise<void>): Promise<EngineStatus | undefined> {
    const engine = await session.status();
    const durable = this.#stateStore.known();
    const begun = nextGeneration(engine, durable);
    if (engine.state !== 'handed-over' || engine.generation <= durable.outdated_through || !begun)
      return undefined;
    await this.markPending(record);
    await resumeGuest(session, this.#stateStore, begun, limits.engine_command_ms, {
      connections: engine.peer.connections,
    });
    this.#log.info({ mode: 'hot', ...begun }, 'resumed the guest after the switchover');
    return engine;
  }

  /** Call this right before the guest resumes. @param record see {@link begin} */
  async markPending(record: () => Promise<void>): Promise<void> {
    this.#since = monotonic();
    await record();
  }

  /** Clears the pending promotion if the guest no longer runs here. */
  see({ role, state }: EngineStatus): void {
    if (role === 'secondary' || state === 'ended') this.#since = undefined;
  }

  /** Clears the pending promotion when Pacemaker promotes or demotes this node. */
  end(): void {
    this.#since = undefined;
  }
}
