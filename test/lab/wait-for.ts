// Polls for a condition with a timeout.
import { setTimeout as sleep } from 'node:timers/promises';

export interface WaitOptions {
  timeout_ms: number;
  interval_ms?: number;
}

/**
 * Polls `probe` until it returns a value other than undefined or false. Errors are retried. An error from the last
 * attempt becomes the cause of the timeout error.
 */
export async function waitFor<T>(
  what: string,
  probe: () => Promise<T | undefined | false> | T | undefined | false,
  { timeout_ms, interval_ms = 100 }: WaitOptions,
): Promise<T> {
  const deadline_ms = Date.now() + timeout_ms;
  let cause: unknown;
  for (;;) {
    try {
      const result = await probe();
      if (result !== undefined && result !== false) return result;
      cause = undefined;
    } catch (error) {
      cause = error;
    }
    if (Date.now() >= deadline_ms)
      throw new Error(`timed out after ${timeout_ms} ms waiting for ${what}`, { cause });
    await sleep(interval_ms);
  }
}
