import { setTimeout as sleep } from 'node:timers/promises';
import { monotonic } from '../../common/clock.js';
import { AgentError } from '../../common/error.js';
import { limits } from '../../common/limits.js';
import { isLost } from '../../fencing/proof.js';
import { clusterView } from '../../pacemaker/dc-query.js';
import type { EngineSession } from '../process/engine-session.js';

export function targetLostError(node: string): AgentError {
  return new AgentError(
    'refused',
    `switchover refused: ${node} is lost and not yet fenced; check the fencing devices`,
  );
}

/**
 * Waits while the switchover target is about to be fenced, because the guest would die with it. The fencing
 * coordinator runs concurrently. Once the target is fenced, the guest stays here unprotected.
 * @param deadline monotonic time
 * @throws AgentError refused: the target is still unfenced at the deadline
 */
export async function awaitTarget(
  session: EngineSession,
  { resource, node }: { readonly resource: string; readonly node: string },
  deadline: number,
): Promise<void> {
  for (;;) {
    const { state, peer } = await session.status();
    const isThere = state === 'protected' || state === 'frozen';
    if (!isThere || peer.node === null) return;
    const cluster = await clusterView(resource, node, limits.dc_initial_ms).catch(() => undefined);
    if (!cluster || !isLost(cluster, peer.node)) return;
    if (monotonic() >= deadline) throw targetLostError(peer.node);
    await sleep(limits.fencing_poll_ms);
  }
}
