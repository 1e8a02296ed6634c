import { expect, test } from 'vitest';
import { GrowingTimeout, ToolTimeoutError } from '../../src/pacemaker/growing-timeout.js';

test('the timeout doubles after each expiry, up to its limit, and shrinks after a prompt answer', async () => {
  const timeout = new GrowingTimeout();
  const given: number[] = [];
  const call = (error?: Error) =>
    timeout
      .run({ min_ms: 10_000, max_ms: 50_000 }, (timeout_ms) => {
        given.push(timeout_ms / 1000);
        return error ? Promise.reject(error) : Promise.resolve();
      })
      .catch(() => undefined);
  const late = new ToolTimeoutError('unavailable', 'late');
  for (const outcome of [new Error('refused'), late, late, late, late, undefined, undefined])
    await call(outcome);
  expect(given).toEqual([10, 10, 20, 40, 50, 50, 10]);
});
