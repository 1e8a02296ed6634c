import { setTimeout as sleep } from 'node:timers/promises';
import { monotonic } from '../common/clock.js';
import { AgentError } from '../common/error.js';
import { limits } from '../common/limits.js';
import { UnresolvedNameError } from '../config/resolve-hosts.js';

/**
 * Retries while the cluster is unavailable. A name server can stay down for long, so the action does not wait for it.
 * @throws AgentError a permanent error immediately, or the last temporary error before the deadline
 */
export async function retryUntil<Result>(
  operation: () => Promise<Result>,
  deadline: number,
): Promise<Result> {
  // Reserve time for the last attempt.
  const last = deadline - limits.cluster_tool_ms - limits.look_up_ms - limits.tick_ms;
  for (;;) {
    try {
      return await operation();
    } catch (error) {
      const isTemporary = error instanceof AgentError && error.code === 'unavailable';
      if (!isTemporary || error instanceof UnresolvedNameError || monotonic() >= last) throw error;
      await sleep(limits.tick_ms);
    }
  }
}
