// The suites of `npm run test:long -- --release`.
import { DEFAULT_SUITE, GATE, LONG_SUITES, type Suite } from './suites.js';

const CHAOS_MINUTES = 30;
/** A fixed seed repeats the faults of a failed run, so that its next run tests the fix. Change it for each release. */
const CHAOS_SEED = 800;

function chaos(name: string, ...options: string[]): Suite {
  return {
    name: `chaos-${name}`,
    description: `${CHAOS_MINUTES} minutes of npm run chaos -- ${options.join(' ')}`,
    packages: [],
    script: {
      name: 'chaos',
      args: ['--minutes', String(CHAOS_MINUTES), '--seed', String(CHAOS_SEED), ...options],
      limit_s: CHAOS_MINUTES * 60,
    },
  };
}

/** The random searches. A run of all long suites leaves them out. */
export const SEARCH_SUITES: readonly Suite[] = [
  {
    name: 'fuzz',
    description: 'npm run fuzz',
    packages: [],
    script: { name: 'fuzz', args: [] },
    reads: ['test/parsers/'],
  },
  chaos('disk', '--disk', 'replicated'),
  chaos('compare', '--compare'),
  chaos('admin', '--admin'),
  chaos('witness', '--witness'),
  chaos('journal', '--witness', '--disk', 'shared'),
  chaos('tuning', '--differential'),
];

/** The gate comes first, because it finds most faults. The long suites run every test of its suite `core`. */
export const RELEASE_SUITES: readonly Suite[] = [
  DEFAULT_SUITE,
  ...LONG_SUITES.filter(({ name }) => GATE.includes(name)),
  ...LONG_SUITES.filter(({ name }) => !GATE.includes(name)),
  ...SEARCH_SUITES,
];
