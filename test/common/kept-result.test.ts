import { afterEach, expect, test, vi } from 'vitest';
import { KEPT_MS, KeptResult } from '../../src/common/kept-result.js';

afterEach(() => vi.useRealTimers());

function counter(): () => Promise<number> {
  let runs = 0;
  return () => Promise.resolve((runs += 1));
}

test('a check runs again for another fingerprint, and always without one', async () => {
  const kept = new KeptResult<number>();
  const check = counter();
  const results: number[] = [];
  for (const fingerprint of ['a', 'a', 'b', 'b', undefined, undefined, 'b'])
    results.push(await kept.get(fingerprint, check));
  expect(results).toEqual([1, 1, 2, 2, 3, 4, 5]);
});

test('a check runs again after a failure, and after a result that must not be kept', async () => {
  const kept = new KeptResult<number>((runs) => runs > 1);
  const check = counter();
  await expect(kept.get('a', () => Promise.reject(new Error('no answer')))).rejects.toThrow('no answer');
  expect([await kept.get('a', check), await kept.get('a', check), await kept.get('a', check)]).toEqual([
    1, 2, 2,
  ]);
});

test('a result expires although its fingerprint is the same', async () => {
  vi.useFakeTimers({ toFake: ['hrtime'] });
  const kept = new KeptResult<number>();
  const check = counter();
  await kept.get('a', check);
  vi.advanceTimersByTime(KEPT_MS - 1);
  expect(await kept.get('a', check)).toBe(1);
  vi.advanceTimersByTime(1);
  expect(await kept.get('a', check)).toBe(2);
});
