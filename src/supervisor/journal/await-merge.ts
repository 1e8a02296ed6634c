import { setTimeout as sleep } from 'node:timers/promises';
import { monotonic } from '../../common/clock.js';
import { limits } from '../../common/limits.js';
import type { EngineSession } from '../process/engine-session.js';

/** Lets a running merge end before the engine stops. The next boot would otherwise wait for all nodes. Never throws. */
export async function awaitMerge(session: EngineSession, deadline: number): Promise<void> {
  const isMerging = async () => (await session.status().catch(() => undefined))?.journal?.state === 'merging';
  while (monotonic() < deadline && (await isMerging())) await sleep(limits.shutdown_poll_ms);
}
