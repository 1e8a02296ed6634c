import { expect, test, vi } from 'vitest';
import { retryUntil } from '../../src/actions/retry.js';
import { monotonic } from '../../src/common/clock.js';
import { AgentError, type ErrorCode } from '../../src/common/error.js';
import { UnresolvedNameError } from '../../src/config/resolve-hosts.js';

vi.mock('../../src/common/limits.js', async (original) => {
  const { limits } = await original<typeof import('../../src/common/limits.js')>();
  return { limits: { ...limits, tick_ms: 10, cluster_tool_ms: 20, look_up_ms: 50 } };
});

const failure = (code: ErrorCode): AgentError => new AgentError(code, code);

/** Retries an operation that fails `times` times. @returns the result or error, and the elapsed milliseconds */
async function asked(error: Error, times: number, timeMs: number): Promise<[unknown, number]> {
  const began = monotonic();
  let left = times;
  const ask = (): Promise<string> => (left-- > 0 ? Promise.reject(error) : Promise.resolve('well'));
  const answer = await retryUntil(ask, began + timeMs).catch((why: unknown) => why);
  return [answer, monotonic() - began];
}

test('a temporary error is retried until the deadline', async () => {
  const silent = failure('unavailable');
  expect((await asked(silent, 5, 5000))[0]).toBe('well');
  const [answer, took] = await asked(silent, Infinity, 600);
  expect(answer).toBe(silent);
  expect(took).toBeGreaterThan(400);
  expect(took).toBeLessThan(600);
});

test('the action does not wait for a name server', async () => {
  const silent = new UnresolvedNameError('unavailable', 'no answer');
  expect((await asked(silent, 1, 5000))[0]).toBe(silent);
});

test('a permanent error is not retried', async () => {
  const wrong = failure('bad-config');
  expect((await asked(wrong, 1, 5000))[0]).toBe(wrong);
});
