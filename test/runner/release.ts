// The suites of `npm run test:long -- --release` and `--all`.
import { DEFAULT_SUITE, LONG_SUITES, type Suite } from './suites.js';

const CHAOS_MINUTES = 30;
/** A fixed seed repeats the faults of a failed run, so that its next run tests the fix. Change it for each release. */
export const CHAOS_SEED = 900;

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

/** The release gate. docs/internals/contributing.md gives the guarantee that each suite checks. */
export const GATE: readonly string[] = [
  ...['default', 'core', 'witness', 'tutorial'],
  ...['models', 'agent'],
  ...['engine-disks', 'storage', 'power'],
  ...['kvm', 'chaos-admin'],
];

/** A release must be verifiable in one sitting, on two cores. */
export const GATE_MINUTES_MAX = 150;

/** Every test, once. The long suites run every test of the suite `core`. */
export const ALL_SUITES: readonly Suite[] = [DEFAULT_SUITE, ...LONG_SUITES, ...SEARCH_SUITES];
