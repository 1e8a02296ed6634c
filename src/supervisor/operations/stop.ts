import { monotonic } from '../../common/clock.js';
import { limits } from '../../common/limits.js';
import type { ShutdownMode } from '../../engine/power-off.js';
import type { FencingCoordinator } from '../fencing/fencing-coordinator.js';
import type { ResourceState, SupervisorParts } from '../instance/resource-state.js';
import { requestEarlyShutdown, shutDownGuest } from './shut-down-guest.js';
import { stopEngine } from './stop-engine.js';

/** Runs the stop operation, after the operations that are already queued. */
export class Stopper {
  readonly #parts: SupervisorParts;
  readonly #state: ResourceState;
  readonly #coordinator: FencingCoordinator;
  #stopped: Promise<void> | undefined;

  constructor(parts: SupervisorParts, state: ResourceState, coordinator: FencingCoordinator) {
    this.#parts = parts;
    this.#state = state;
    this.#coordinator = coordinator;
  }

  /**
   * Stops the guest and the engine, with SIGKILL as the fallback. A guest whose only copy is here gets `shutdownMs`
   * to shut down. State write errors and cluster errors never fail the stop. Concurrent callers share one result.
   */
  stop(shutdownMs: number, mode: ShutdownMode): Promise<void> {
    this.#stopped ??= this.#stop(shutdownMs, mode).catch((error: unknown) => {
      this.#stopped = undefined;
      throw error;
    });
    return this.#stopped;
  }

  #stop(shutdownMs: number, mode: ShutdownMode): Promise<void> {
    const deadline = monotonic() + shutdownMs;
    this.#state.requestStop();
    // A hung state write blocks the queue. Request the shutdown anyway, to avoid a forced power-off.
    let asked = Promise.resolve(false);
    const early = setTimeout(() => {
      const { session } = this.#state.local;
      if (this.#state.phase === 'running' && session && shutdownMs > 0)
        asked = requestEarlyShutdown(session, this.#parts.log, mode);
    }, limits.slow_request_ms);
    return this.#state.queue.run(async () => {
      clearTimeout(early);
      const isAsked = await asked;
      const wasLost = this.#state.beginStop();
      const { session } = this.#state.local;
      if (session) {
        if (shutdownMs > 0 && !wasLost) {
          const hasOutdateNotice = (generation: number) => this.#coordinator.hasOutdateNotice(generation);
          await shutDownGuest(session, { ...this.#parts, hasOutdateNotice }, deadline, isAsked, mode);
        }
        const graceful = await stopEngine(session, this.#parts, this.#state.local);
        if (graceful) this.#state.local.noteWritesSettled();
        // Once the guest is dead, clear the flag so that a later monitor does not report a failed primary.
        if (await this.#state.endStop()) this.#state.local.notePromoted(false);
        await this.#state.local.record();
      }
      const { publisher, outdateRequest, bootWatch } = this.#state;
      await Promise.all([publisher.withdrawn(), outdateRequest.withdraw(), bootWatch.stop()]);
      this.#parts.log.info('stopped');
    });
  }
}
