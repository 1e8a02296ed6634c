// Derives each step's fault and timing from the seed.
import fc from 'fast-check';
import { FOLLOWER_FAULTS, whileComparing } from './compare.js';
import { SIDES, type Fault, type Side } from './fault.js';
import { FAULTS } from './faults.js';
import { DEFAULT_GUEST } from './guest.js';
import { lastingFaults } from './lasting-faults.js';
import { SEQUENCES } from './sequences.js';
import { sickFaults } from './sick-faults.js';

export interface Step {
  readonly fault: Fault;
  /** The duration of the fault. */
  readonly holds_ms: number;
  /** The duration of undisturbed traffic before the fault. */
  readonly rest_ms: number;
  /** The node whose power is cut after a passing status check. */
  readonly victim: Side;
}

/** One step in this many has a lasting fault. */
const LASTING_PERIOD = 3;

const HOLDS_MS_MAX = 12_000;
/** A fault without `end` needs no duration. This is the time in which its first effects show. */
const UNTIMED_HOLDS_MS_MAX = 3000;

export function faultsNamed(text: string, kind = DEFAULT_GUEST): readonly Fault[] {
  const faults = [...FAULTS, ...SEQUENCES, ...lastingFaults(kind), ...sickFaults(kind)];
  return (kind.compare ? [...faults, ...FOLLOWER_FAULTS].map(whileComparing) : faults).filter(({ name }) =>
    name.includes(text),
  );
}

/** fast-check favours small numbers unless `unbiased` is set. */
export function sample<T>(arbitrary: fc.Arbitrary<T>, seed: number, number: number): T {
  const [only] = fc.sample(arbitrary, { seed: seed * 10_000 + number, numRuns: 1, unbiased: true });
  if (only === undefined) throw new Error('fast-check returned no sample');
  return only;
}

/** Returns the fault at `index` of a series of rounds. Each round has every fault once. */
function inRounds(faults: Fault[], seed: number, index: number): Fault[] {
  const { length } = faults;
  const round = sample(fc.shuffledSubarray(faults, { minLength: length }), seed, Math.floor(index / length));
  return round.slice(index % length, (index % length) + 1);
}

/** Returns the faults among which step `number` chooses. */
function candidates(faults: readonly Fault[], seed: number, number: number): readonly Fault[] {
  const [lasting, others] = [faults.filter(({ lasts }) => lasts), faults.filter(({ lasts }) => !lasts)];
  const period = others.length === 0 ? 1 : LASTING_PERIOD;
  return lasting.length > 0 && number % period === 0 ? inRounds(lasting, seed, number / period - 1) : others;
}

/** Returns step `number` of a seed, chosen among the faults whose name contains `named`. */
export function planOf(seed: number, number: number, named = '', kind = DEFAULT_GUEST): Step {
  const step = fc.constantFrom(...candidates(faultsNamed(named, kind), seed, number)).chain((fault) =>
    fc.record({
      fault: fc.constant(fault),
      holds_ms: fc.integer({ min: 50, max: fault.end ? HOLDS_MS_MAX : UNTIMED_HOLDS_MS_MAX }),
      rest_ms: fc.integer({ min: 0, max: 2000 }),
      victim: fc.constantFrom(...SIDES),
    }),
  );
  return sample(step, seed, number);
}
