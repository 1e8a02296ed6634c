import { expect, test } from 'vitest';
import { DEFAULT_GUEST } from '../guest.js';
import { witnessFaultsNamed, witnessStepOf } from './plan.js';

const NAMES = witnessFaultsNamed('').map(({ name }) => name);

const roundOf = (seed: number, round: number) =>
  NAMES.map((_, index) => witnessStepOf(seed, round * NAMES.length + index + 1).fault.name);

test('each round runs every fault once, in an order that the seed determines', () => {
  const [first, second] = [roundOf(17, 0), roundOf(17, 1)];
  expect(new Set(first)).toEqual(new Set(NAMES));
  expect(new Set(second).size).toBe(NAMES.length);
  expect(second).not.toEqual(first);
  expect(roundOf(17, 0)).toEqual(first);
  expect(roundOf(18, 0)).not.toEqual(first);
});

test('115 steps cover every fault', () => {
  expect(NAMES.length).toBeLessThanOrEqual(115);
});

test('only a shared disk has the faults of the failover journal, and they start each round', () => {
  const shared = { ...DEFAULT_GUEST, disk: 'shared' } as const;
  const journal = witnessFaultsNamed('failover journal', shared);
  expect([journal.length, witnessFaultsNamed('failover journal').length]).toEqual([7, 0]);
  for (const first of [1, witnessFaultsNamed('', shared).length + 1]) {
    const faults = journal.map((_, index) => witnessStepOf(17, first + index, '', shared).fault);
    expect(new Set(faults)).toEqual(new Set(journal));
  }
});

test('a name restricts the rounds to its faults', () => {
  for (let number = 1; number < 10; number += 1)
    expect(witnessStepOf(17, number, 'third machine').fault.name).toContain('third machine');
});
