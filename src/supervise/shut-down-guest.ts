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
 * Its only copy is here, stopped: demoted without a peer, or handed over by a primary that goes no further with it. Pacemaker
 * demotes before it stops; so this is how a VM that is to end on both nodes arrives here.
 */
const HERE_ALONE: readonly EngineState[] = ['parked', 'handed-over'];

/** Asks a guest that runs here to power itself off, and nothing else. @returns whether it was asked */
export async function askEarly(session: EngineSession, log: Logger, mode: ShutdownMode): Promise<boolean> {
  try {
    const isAsked = await askToPowerOff(session, mode);
    if (isAsked) log.info('the guest has been asked to power itself off, beside what is under way');
    return isAsked;
  } catch (error) {
    log.warn({ error: messageOf(error) }, 'the guest could not be asked to power itself off yet');
    return false;
  }
}

export interface ShutdownParts {
  readonly ledger: Ledger;
  readonly log: Logger;
  /** Whether the node with the replica of this generation has said, as its last word, that it is outdated. */
  readonly hasLeft: (generation: number) => boolean;
}

/**
 * Lets a guest whose only copy is here power itself off; `isAsked`: one that runs has been asked. Whatever fails, or is too late:
 * its engine is ended next.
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
      log.info({ generation: begun.generation }, 'going on with the guest, so that it can be shut down');
      await goOnHere(session, ledger, begun, Math.max(deadline - monotonic(), 1)).catch((error: unknown) => {
        // An order to go on that was given up for this stop is carried out all the same, and may have been first.
        if (!(error instanceof EngineRefusal)) throw error;
        log.info({ reason: error.message }, 'the guest is not gone on with again');
      });
    }
    if (!isAsked) {
      if (!(await askToPowerOff(session, mode))) return;
      log.info('the guest has been asked to power itself off');
    }
    // Pacemaker stops both nodes at the same time: what the guest says last waits for nobody who has gone.
    const letTalk = async ({ state, generation }: EngineStatus) => {
      if (state !== 'frozen' || !hasLeft(generation)) return;
      const next = Math.max(generation, ledger.known().generation) + 1;
      await ledger.beginGeneration({ generation: next, sync: 'solo' }, () =>
        session.enterSolo(next, undefined),
      );
    };
    if (await hasPoweredOff(session, deadline, letTalk)) log.info('the guest has powered itself off');
    else log.warn('the guest did not power itself off in time: it is ended like by a power cut');
  } catch (error) {
    log.warn(
      { error: messageOf(error) },
      'the guest could not be shut down: it is ended like by a power cut',
    );
  }
}
