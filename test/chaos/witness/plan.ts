// Derives the steps of `--witness` from the seed. A run consists of rounds. Each round has every fault once, in random
// order. The faults of the failover journal come first, so that a short run has them too.
import fc from 'fast-check';
import type { Fault } from '../fault.js';
import { CLOCKS, FAULTS } from '../faults.js';
import { DEFAULT_GUEST } from '../guest.js';
import { lastingFaults } from '../lasting-faults.js';
import { HANGS } from './hangs.js';
import { hostFaults } from './hosts.js';
import { JOURNAL } from './journal.js';
import { PARTITIONS } from './partitions.js';
import type { WitnessFault } from './steps.js';
import { THIRD_MACHINE } from './third-machine.js';

export interface WitnessStep {
  readonly fault: WitnessFault;
  readonly holds_ms: number;
}

/** Exceeds the timeouts of the witness, of Corosync and of the sync link. */
const HOLDS_MS_MAX = 5000;

/**
 * Resets the clocks after the step. Pacemaker sorts a monitor's results by wall clock, so it ignores a later failure
 * until a clock that was set back has caught up.
 */
const withClocksReset = (fault: Fault): Fault => ({
  ...fault,
  end: async ({ guest: { lab } }) => {
    for (const node of lab.nodes) if (await lab.power.isOn(node)) await lab.setClock(node, 0);
  },
});

const SINGLE_FAULTS = FAULTS.filter(({ needsTwoNode }) => !needsTwoNode).map((fault) =>
  CLOCKS.includes(fault) ? withClocksReset(fault) : fault,
);

const WITNESS_FAULTS: readonly WitnessFault[] = [
  ...SINGLE_FAULTS.map((fault) => ({
    ...fault,
    holds_ms_max: fault.end ? HOLDS_MS_MAX : 0,
  })),
  ...HANGS,
  ...THIRD_MACHINE,
  ...PARTITIONS,
];

export const witnessFaultsNamed = (text: string, kind = DEFAULT_GUEST): readonly WitnessFault[] =>
  [
    ...WITNESS_FAULTS,
    ...hostFaults(kind),
    ...lastingFaults(kind),
    ...(kind.disk === 'shared' ? JOURNAL : []),
  ].filter(({ name }) => name.includes(text));

/** Returns step `number` of a seed, among the faults whose name contains `named`. */
export function witnessStepOf(seed: number, number: number, named = '', kind = DEFAULT_GUEST): WitnessStep {
  const steps = witnessFaultsNamed(named, kind).map((fault) =>
    fc.record({ fault: fc.constant(fault), holds_ms: fc.integer({ min: 0, max: fault.holds_ms_max ?? 0 }) }),
  );
  const round = fc.tuple(...steps).chain((all) => fc.shuffledSubarray(all, { minLength: all.length }));
  const round_number = Math.floor((number - 1) / steps.length);
  // fast-check favours small numbers unless `unbiased` is set.
  const [shuffled = []] = fc.sample(round, {
    seed: seed * 10_000 + round_number,
    numRuns: 1,
    unbiased: true,
  });
  const rank = ({ fault }: WitnessStep) => (JOURNAL.includes(fault) ? 0 : 1);
  const step = shuffled.sort((one, other) => rank(one) - rank(other))[(number - 1) % steps.length];
  if (!step) throw new Error('fast-check returned no sample');
  return step;
}
