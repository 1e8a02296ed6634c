// Derives each step's fault and timing from the seed.
import fc from 'fast-check';
import { FOLLOWER_FAULTS, whileComparing } from './compare.js';
import type { Fault } from './fault.js';
import { FAULTS } from './faults.js';
import { matchesName } from './former-names.js';
import { SEQUENCES } from './sequences.js';

export interface Step {
  readonly fault: Fault;
  /** The duration of the fault. */
  readonly holds_ms: number;
  /** The duration of undisturbed traffic before the fault. */
  readonly rest_ms: number;
}

export const faultsNamed = (text: string, compare = false): readonly Fault[] =>
  (compare
    ? [...FAULTS, ...SEQUENCES, ...FOLLOWER_FAULTS].map(whileComparing)
    : [...FAULTS, ...SEQUENCES]
  ).filter(({ name }) => matchesName(name, text));

/** Returns step `number` of a seed, chosen among the faults whose name contains `named`. */
export function planOf(seed: number, number: number, named = '', compare = false): Step {
  const step = fc.record({
    fault: fc.constantFrom<Fault>(...faultsNamed(named, compare)),
    holds_ms: fc.integer({ min: 50, max: 12_000 }),
    rest_ms: fc.integer({ min: 0, max: 2000 }),
  });
  // fast-check favours small numbers unless `unbiased` is set.
  const [only] = fc.sample(step, { seed: seed * 10_000 + number, numRuns: 1, unbiased: true });
  if (!only) throw new Error('fast-check returned no sample');
  return only;
}
