import type { Logger } from 'pino';
import { monotonic } from '../../common/clock.js';
import { messageOf } from '../../common/error.js';
import { EngineRefusal } from '../../engine/client.js';
import type { EngineState, EngineStatus } from '../../engine/messages.js';
import { askToPowerOff, hasPoweredOff, type ShutdownMode } from '../../engine/power-off.js';
import { nextGeneration } from '../../fencing/promotion/decide-promotion.js';
import type { EngineSession } from '../process/engine-session.js';
import { resumeGuest } from '../instance/resume-guest.js';
import type { SupervisorParts } from '../cluster/parts.js';

/**
 * The states in which this node holds the only copy, paused. Pacemaker demotes before it stops, so a VM that is
 * stopped on both nodes reaches one of them.
 */
const PAUSED_SOLE_COPY: readonly EngineState[] = ['parked', 'handed-over'];

/**
 * Requests a guest shutdown without waiting for it.
 * @returns whether the request was sent
 */
export async function requestEarlyShutdown(
  session: EngineSession,
  log: Logger,
  mode: ShutdownMode,
): Promise<boolean> {
  try {
    const isAsked = await askToPowerOff(session, mode);
    if (isAsked) log.info('requested guest shutdown while another operation is still running');
    return isAsked;
  } catch (error) {
    log.warn({ error: messageOf(error) }, 'the early guest shutdown request failed');
    return false;
  }
}

/**
 * Requests the shutdown. After a demote has timed out, the engine may still wait for the disks of an unprotected guest. It
 * answers no request meanwhile, and then parks the guest.
 * @returns false if there is no guest to wait for
 */
async function askDespiteDemote(
  session: EngineSession,
  before: EngineStatus,
  mode: ShutdownMode,
): Promise<boolean> {
  if (before.state !== 'solo') return await askToPowerOff(session, mode);
  await askToPowerOff(session, mode).catch(async (error: unknown) => {
    const { state, disks_wait_ms } = await session.status();
    if (state !== 'parked' && disks_wait_ms === 0) throw error;
  });
  return true;
}

/**
 * Gracefully shuts down a guest whose only copy is on this node. The caller stops the engine next, even after an
 * error or timeout.
 * @param isAsked the shutdown request was already sent
 * @returns whether a guest still runs, so that the caller forces it off
 */
export async function shutDownGuest(
  session: EngineSession,
  { stateStore, store, log }: Pick<SupervisorParts, 'stateStore' | 'store' | 'log'>,
  deadline: number,
  isAsked: boolean,
  mode: ShutdownMode = 'acpi',
): Promise<boolean> {
  let hasResumed = false;
  /** @returns false if the local copy is superseded */
  const resume = async (engine: EngineStatus): Promise<boolean> => {
    const begun = nextGeneration(engine, stateStore.known());
    if (!begun) return false;
    hasResumed = true;
    log.info({ generation: begun.generation }, 'resuming the guest to shut it down');
    await resumeGuest(session, stateStore, begun, Math.max(deadline - monotonic(), 1)).catch(
      (error: unknown) => {
        // The engine still executes a promote that this stop abandoned, so the guest may already be running.
        if (!(error instanceof EngineRefusal)) throw error;
        log.info({ reason: error.message }, 'engine rejected the resume request; continuing with shutdown');
      },
    );
    return true;
  };
  try {
    const engine = await session.status();
    if (PAUSED_SOLE_COPY.includes(engine.state) && !(await resume(engine))) return false;
    if (!isAsked) {
      if (!(await askDespiteDemote(session, engine, mode))) return false;
      log.info('requested guest shutdown');
    }
    // Pacemaker stops both nodes concurrently. The guest's final output must not wait for a stopped secondary.
    const releaseOutput = async ({ state, generation }: EngineStatus) => {
      if (state !== 'frozen' || store.model.outdate_notice !== generation) return;
      const next = Math.max(generation, stateStore.known().generation) + 1;
      await stateStore.beginGeneration({ generation: next, sync: 'solo' }, () =>
        session.enterSolo(next, undefined),
      );
    };
    const see = async (now: EngineStatus) => {
      if (now.state === 'parked' && !hasResumed && (await resume(now))) await askToPowerOff(session, mode);
      await releaseOutput(now);
    };
    if (await hasPoweredOff(session, mode, deadline, see)) {
      log.info('the guest has powered itself off');
      return false;
    }
    log.warn('the guest did not shut down in time; forcing power off');
  } catch (error) {
    log.warn({ error: messageOf(error) }, 'failed to shut down the guest; forcing power off');
  }
  return true;
}
