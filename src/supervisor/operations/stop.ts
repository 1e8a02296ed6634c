import { monotonic } from '../../common/clock.js';
import { limits } from '../../common/limits.js';
import type { ShutdownMode } from '../../engine/power-off.js';
import { recordForcedOff } from '../../state/forced-off.js';
import { hasHungReplica } from '../fencing/end-hung-replica.js';
import { awaitMerge } from '../journal/await-merge.js';
import { requestEarlyShutdown, shutDownGuest } from './shut-down-guest.js';
import { stopEngine } from './stop-engine.js';
import type { InstanceParts } from '../fencing/instance-parts.js';

/** Runs the stop operation, after the operations that are already queued. */
export class Stopper {
  readonly #parts: InstanceParts;
  #stopped: Promise<void> | undefined;

  constructor(parts: InstanceParts) {
    this.#parts = parts;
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
    const { store, attributes, log, state, witness } = this.#parts;
    const { local, cleanup } = state;
    // Do not abandon a command that an earlier stop has sent.
    if (!store.isIn('stop')) local.session?.abandonCommand();
    // The primary's output waits for this stop, and each request to a hung engine would add its timeout.
    const killed = hasHungReplica(this.#parts)
      ? state.killHung('the engine hangs', 'the stop can end')
      : undefined;
    store.begin('stop');
    local.session?.expectEnd();
    // A hung state write blocks the queue. Request the shutdown anyway, to avoid a forced power-off.
    let asked = Promise.resolve(false);
    const early = setTimeout(() => {
      const { session } = local;
      if (store.model.phase === 'running' && session && shutdownMs > 0)
        asked = requestEarlyShutdown(session, log, mode);
    }, limits.slow_request_ms);
    return state.queue.run(async () => {
      clearTimeout(early);
      const [isAsked] = await Promise.all([asked, killed]);
      const wasLost = store.model.phase === 'lost';
      store.update({ phase: 'stopping' });
      const { session } = local;
      if (session) {
        if (
          shutdownMs > 0 &&
          !wasLost &&
          (await shutDownGuest(session, this.#parts, deadline, isAsked, mode))
        )
          await recordForcedOff(this.#parts.paths);
        if (!wasLost) await awaitMerge(session, deadline);
        const graceful = await stopEngine(session, this.#parts, local);
        if (graceful) local.noteWritesSettled();
        await cleanup.end(session);
        // Once the guest is dead, clear the flag so that a later monitor does not report a failed primary.
        if (cleanup.areGone) local.notePromoted(false);
        await local.record();
      }
      await Promise.all([attributes.settle(), state.withdrawRequest(), state.bootWatch.stop()]);
      await witness.withdraw();
      log.info('stopped');
    });
  }
}
