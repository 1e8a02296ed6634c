import { setTimeout as sleep } from 'node:timers/promises';
import { monotonic } from '../common/clock.js';
import { AgentError } from '../common/error.js';
import { limits } from '../common/limits.js';
import { isNotFound } from '../config/resolve-hosts.js';

/**
 * Retries while the cluster or the resolver is unavailable. After a failed start, Pacemaker does not retry on this node
 * until an administrator cleans up.
 * @throws AgentError a permanent error immediately, or the last temporary error before the deadline
 */
export async function retryUntil<Result>(
  operation: () => Promise<Result>,
  deadline: number,
): Promise<Result> {
  const began = monotonic();
  // Reserve time for the last attempt.
  const last = deadline - limits.cluster_tool_ms - limits.look_up_ms - limits.tick_ms;
  for (;;) {
    try {
      return await operation();
    } catch (error) {
      const isTemporary = error instanceof AgentError && error.code === 'unavailable';
      const until = isTemporary
        ? last
        : isNotFound(error)
          ? Math.min(began + limits.not_found_ms, last)
          : began;
      if (monotonic() >= until) throw error;
      await sleep(limits.tick_ms);
    }
  }
}
