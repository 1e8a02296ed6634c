import { setTimeout as sleep } from 'node:timers/promises';
import { monotonic } from '../../common/clock.js';
import { AgentError } from '../../common/error.js';
import { limits } from '../../common/limits.js';
import type { EngineSession } from '../process/engine-session.js';
import type { FencingCoordinator } from '../fencing/fencing-coordinator.js';

/**
 * Waits while the switchover target is about to be fenced, because the guest would die with it. The fencing
 * coordinator runs concurrently. Once the target is fenced, the guest stays here unprotected.
 * @param deadline monotonic time
 * @throws AgentError refused: the target is still unfenced at the deadline
 */
export async function awaitTarget(
  session: EngineSession,
  coordinator: FencingCoordinator,
  deadline: number,
): Promise<void> {
  for (;;) {
    const { state, peer } = await session.status();
    const isThere = state === 'protected' || state === 'frozen';
    if (!isThere || peer.node === null || !(await coordinator.isTargetLost(peer.node))) return;
    if (monotonic() >= deadline) {
      throw new AgentError(
        'refused',
        `switchover refused: ${peer.node} is lost and not yet fenced; check the fencing devices`,
      );
    }
    await sleep(limits.fencing_poll_ms);
  }
}
