// The common part of `kemari resize` and `kemari media`.
import { monotonic } from '../../common/clock.js';
import { AgentError } from '../../common/error.js';
import { printable } from '../../common/printable.js';
import { writeAll } from '../../common/write-all.js';
import { EngineRefusal, withEngine, type EngineClient } from '../../engine/client.js';
import type { LocalGuest } from './local-guest.js';

const PROGRESS_INTERVAL_MS = 10_000;

export interface DriveRequest {
  /** Completes "failed to". */
  readonly goal: string;
  /** Explains a long wait. */
  readonly activity: string;
  readonly send: (engine: EngineClient) => Promise<void>;
}

/** Sends the request and waits until both nodes have the change. @throws AgentError */
export async function changeDrive(
  { paths, engine }: LocalGuest,
  { goal, activity, send }: DriveRequest,
): Promise<void> {
  const began = monotonic();
  const progress = setInterval(() => {
    writeAll(2, `${activity} (${Math.round((monotonic() - began) / 1000)} s)\n`);
  }, PROGRESS_INTERVAL_MS);
  try {
    await withEngine(paths.engine_socket, send);
  } catch (error) {
    if (!(error instanceof AgentError)) throw error;
    const message =
      error instanceof EngineRefusal && error.nothing_changed
        ? `failed to ${goal}: ${error.message}`
        : `${error.message}; check the drive with kemari status ${paths.resource}`;
    throw new AgentError('refused', printable(message), { cause: error });
  } finally {
    clearInterval(progress);
  }
  if (engine.state === 'solo')
    writeAll(2, `warning: ${paths.resource} has no secondary. The other node follows when it rejoins.\n`);
}
