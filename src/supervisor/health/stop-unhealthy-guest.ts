// Stops a guest that has failed a health check.
//
// The demote ends an unhealthy guest on both nodes. A score cannot keep the replica from a promotion, because it could not be
// removed reliably before Pacemaker reads it.
import { setTimeout as sleep } from 'node:timers/promises';
import type { Logger } from 'pino';
import { monotonic } from '../../common/clock.js';
import { messageOf } from '../../common/error.js';
import { limits } from '../../common/limits.js';
import type { EngineStatus } from '../../engine/messages.js';
import { requestShutdown, shutdownRepeater, type ShutdownMode } from '../../engine/power-off.js';
import type { EngineSession } from '../process/engine-session.js';

/** How to stop an unhealthy guest, and the deadlines. */
export interface ShutdownPlan {
  readonly mode: ShutdownMode;
  /** The deadline for a graceful shutdown. */
  readonly shutdown: number;
  /** The deadline for the whole operation. */
  readonly end: number;
  /** Runs before the guest is forced off. It must not reject. */
  readonly onForcedOff?: () => Promise<void>;
}

/**
 * Stops an unhealthy guest and ends its generation. The secondary then discards its replica, which has the same
 * fault. A graceful shutdown is tried first, so that the guest can save its data.
 * @returns the final engine status, or undefined if the secondary could not be notified
 */
export async function stopUnhealthyGuest(
  session: EngineSession,
  log: Logger,
  { mode, shutdown, end, onForcedOff }: ShutdownPlan,
): Promise<EngineStatus | undefined> {
  try {
    if (monotonic() < shutdown) {
      await requestShutdown(session, mode);
      const ended = await awaitEnded(session, shutdown, shutdownRepeater(session, mode));
      if (ended) return ended;
      log.warn('the unhealthy guest did not shut down in time; forcing power off');
    }
    await onForcedOff?.();
    await session.endGuest();
    return await awaitEnded(session, end);
  } catch (error) {
    log.warn({ error: messageOf(error) }, 'failed to stop the unhealthy guest cleanly');
    return undefined;
  }
}

async function awaitEnded(
  session: EngineSession,
  deadline: number,
  repeat?: () => Promise<void>,
): Promise<EngineStatus | undefined> {
  for (;;) {
    const engine = await session.status();
    if (engine.state === 'ended') return engine;
    if (monotonic() >= deadline) return undefined;
    await repeat?.();
    await sleep(limits.shutdown_poll_ms);
  }
}
