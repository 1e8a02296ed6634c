import type { Logger } from 'pino';
import { monotonic } from '../common/clock.js';
import { messageOf } from '../common/error.js';
import { EngineRefusal } from '../engine/client.js';
import type { EngineState, EngineStatus } from '../engine/messages.js';
import { askToPowerOff, hasPoweredOff, type ShutdownMode } from '../engine/power-off.js';
import { nextGeneration } from './decide-promotion.js';
import type { EngineSession } from './engine-session.js';
import { goOnHere } from './go-on-here.js';
import type { Ledger } from './ledger.js';

/**
 * The states in which this node holds the only copy, paused. Pacemaker demotes before it stops, so a VM that is
 * stopped on both nodes reaches one of them.
 */
const HERE_ALONE: readonly EngineState[] = ['parked', 'handed-over'];

/**
 * Requests a guest shutdown without waiting for it.
 * @returns whether the request was sent
 */
export async function askEarly(session: EngineSession, log: Logger, mode: ShutdownMode): Promise<boolean> {
  try {
    const isAsked = await askToPowerOff(session, mode);
    if (isAsked) log.info('requested guest shutdown while another operation is still running');
    return isAsked;
  } catch (error) {
    log.warn({ error: messageOf(error) }, 'the early guest shutdown request failed');
    return false;
  }
}

export interface ShutdownParts {
  readonly ledger: Ledger;
  readonly log: Logger;
  /** Whether the secondary sent an outdate notice for this generation. */
  readonly hasLeft: (generation: number) => boolean;
}

/**
 * Gracefully shuts down a guest whose only copy is on this node. The caller stops the engine next, even after an
 * error or timeout.
 * @param isAsked the shutdown request was already sent
 */
export async function shutDownGuest(
  session: EngineSession,
  { ledger, log, hasLeft }: ShutdownParts,
  deadline: number,
  isAsked: boolean,
  mode: ShutdownMode = 'acpi',
): Promise<void> {
  try {
    const engine = await session.status();
    if (HERE_ALONE.includes(engine.state)) {
      const begun = nextGeneration(engine, ledger.known());
      if (!begun) return;
      log.info({ generation: begun.generation }, 'resuming the guest to shut it down');
      await goOnHere(session, ledger, begun, Math.max(deadline - monotonic(), 1)).catch((error: unknown) => {
        // The engine still executes a promote that this stop abandoned, so the guest may already be running.
        if (!(error instanceof EngineRefusal)) throw error;
        log.info({ reason: error.message }, 'engine rejected the resume request; continuing with shutdown');
      });
    }
    if (!isAsked) {
      if (!(await askToPowerOff(session, mode))) return;
      log.info('requested guest shutdown');
    }
    // Pacemaker stops both nodes concurrently. The guest's final output must not wait for a stopped secondary.
    const letTalk = async ({ state, generation }: EngineStatus) => {
      if (state !== 'frozen' || !hasLeft(generation)) return;
      const next = Math.max(generation, ledger.known().generation) + 1;
      await ledger.beginGeneration({ generation: next, sync: 'solo' }, () =>
        session.enterSolo(next, undefined),
      );
    };
    if (await hasPoweredOff(session, deadline, letTalk)) log.info('the guest has powered itself off');
    else log.warn('the guest did not shut down in time; forcing power off');
  } catch (error) {
    log.warn({ error: messageOf(error) }, 'failed to shut down the guest; forcing power off');
  }
}
