import { expect, test, vi } from 'vitest';
import { memoize } from '../../src/common/memoize.js';

test('each list of arguments is computed once', async () => {
  const compute = vi.fn((...words: string[]) => Promise.resolve(words.length));
  const count = memoize(compute);
  expect(await Promise.all([count('a b'), count('a', 'b'), count('a b')])).toEqual([1, 2, 1]);
  expect(compute).toHaveBeenCalledTimes(2);
});
