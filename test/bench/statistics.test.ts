import { describe, expect, test, vi } from 'vitest';
import { alternate, orderOf, type Subject } from './rounds.js';
import { ratioInterval, ratios, formatNumber, summarize } from './statistics.js';

describe('a summary of rounds', () => {
  test('has the median and range regardless of input order', () => {
    expect(summarize([5, 1, 3])).toEqual({ median: 3, least: 1, most: 5, rounds: 3 });
    expect(summarize([4, 2]).median).toBe(3);
    expect(summarize([7])).toEqual({ median: 7, least: 7, most: 7, rounds: 1 });
  });

  test.each([
    [[], /no round/],
    [[1, NaN], /gave NaN/],
    [[1, Infinity], /gave Infinity/],
  ])('of %j is refused', (values, sentence) => {
    expect(() => summarize(values)).toThrow(sentence);
  });
});

describe('a ratio', () => {
  test('is computed per round, which cancels common noise', () => {
    expect(ratios([50, 5, 500], [100, 10, 1000])).toMatchObject({ median: 0.5, least: 0.5, most: 0.5 });
  });

  test('rejects mismatched round counts and a zero base', () => {
    expect(() => ratios([1, 2], [1])).toThrow(/2 rounds against 1/);
    expect(() => ratios([1], [0])).toThrow(/Infinity/);
  });
});

test.each([
  [0, '0'],
  [0.123456, '0.123'],
  [0.00091, '0.0009'],
  [1.2345, '1.23'],
  [12.345, '12.3'],
  [1234.5, '1235'],
  [NaN, 'NaN'],
])('%d is shown as %s', (value, text) => {
  expect(formatNumber(value)).toBe(text);
});

describe('alternating rounds', () => {
  const subject = (name: string, journal: string[]): Subject => {
    const note = (what: string) => (): Promise<void> => {
      journal.push(`${name} ${what}`);
      return Promise.resolve();
    };
    const restartIfStalled = (): Promise<boolean> => Promise.resolve(false);
    return { name, address: name, resume: note('wakes'), pause: note('rests'), restartIfStalled };
  };

  test('reverses the order in odd rounds', () => {
    expect([0, 1, 2].map((round) => orderOf(['a', 'b', 'c'], round).join(''))).toEqual(['abc', 'cba', 'abc']);
  });

  test('resumes only the measured guest and keeps values in round order', async () => {
    const journal: string[] = [];
    let count = 0;
    const found = await alternate(2, [subject('a', journal), subject('b', journal)], ({ name }) => {
      journal.push(`${name} is measured`);
      return Promise.resolve((count += 1));
    });
    expect(found).toEqual(
      new Map([
        ['a', [1, 4]],
        ['b', [2, 3]],
      ]),
    );
    const turn = (name: string): string[] => [`${name} wakes`, `${name} is measured`, `${name} rests`];
    expect(journal).toEqual([...turn('a'), ...turn('b'), ...turn('b'), ...turn('a')]);
  });

  test('pauses the guest after a failed measurement', async () => {
    const journal: string[] = [];
    const failing = alternate(1, [subject('a', journal)], () => Promise.reject(new Error('no')));
    await expect(failing).rejects.toThrow('no');
    expect(journal).toEqual(['a wakes', 'a rests']);
  });

  test('retries the round of an unresponsive guest a limited number of times', async () => {
    const journal: string[] = [];
    const one = { ...subject('a', journal), restartIfStalled: () => Promise.resolve(true) };
    const measure = vi
      .fn<() => Promise<number>>()
      .mockRejectedValueOnce(new Error('silent'))
      .mockResolvedValue(7);
    await expect(alternate(1, [one], measure)).resolves.toEqual(new Map([['a', [7]]]));
    expect(journal).toEqual(['a wakes', 'a rests', 'a wakes', 'a rests']);

    measure.mockRejectedValue(new Error('silent'));
    await expect(alternate(1, [one], measure)).rejects.toThrow('silent');
    expect(measure).toHaveBeenCalledTimes(5);
  });
});

test('the interval of a mean ratio narrows with more rounds, and needs ten', () => {
  const of = (rounds: number) =>
    ratioInterval(
      Array.from({ length: rounds }, (_, round) => (round % 2 === 0 ? 200 : 50)),
      Array<number>(rounds).fill(100),
    );
  expect(of(9)).toBeUndefined();
  expect(of(10)?.median).toBeCloseTo(1);
  expect(of(10)?.most).toBeCloseTo(2 ** (2 / 3));
  expect(of(82)?.least).toBeCloseTo(2 ** (-2 / 9));
});
