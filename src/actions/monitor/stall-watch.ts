import { setTimeout as sleep } from 'node:timers/promises';
import { execa } from 'execa';
import { monotonic } from '../../common/clock.js';
import { limits } from '../../common/limits.js';

/**
 * Starts a trivial program once a second, to tell a slow script from a host that runs no programs.
 * @returns a function that ends the watch, and returns whether the host has stalled
 */
export function watchForStall(): () => boolean {
  const ended = new AbortController();
  let [ranAt, hasStalled] = [monotonic(), false];
  const check = (): boolean => (hasStalled ||= monotonic() - ranAt > limits.tick_ms + limits.host_stall_ms);
  const watch = async (): Promise<void> => {
    while (!check()) {
      ranAt = monotonic();
      await sleep(limits.tick_ms, undefined, { signal: ended.signal });
      await execa('true', { stdio: 'ignore', reject: false });
    }
  };
  watch().catch(() => undefined);
  return () => {
    ended.abort();
    return check();
  };
}
