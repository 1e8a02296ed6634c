// The guests of npm run bench -- --large, and the loads that run on each.
import { withPool, type PreparedMachine } from '../heavy/guests.js';
import { writer, type Program } from '../heavy/programs.js';
import { POSTGRES_MACHINE, UPDATES, fillPostgres } from './postgres.js';
import type { Part } from './selection.js';

export interface LargeLoad {
  readonly part: Part;
  readonly program: Program;
  /** The engine takes longer to adapt to a larger range. */
  readonly warm_up_ms: number;
}

export interface LargeGuest extends PreparedMachine {
  readonly loads: readonly LargeLoad[];
}

/** The rate of the synthetic writer in an unprotected guest. */
export const WRITES_PER_SECOND = 18_000;

const POOL_MIB = 8192;
/** The guest's kernel needs this much beside the pool. Two copies of the guest then fit into 18 GiB. */
const SYSTEM_MIB = 768;

export const SMALLEST_MIB = 256;
export const SMALLEST_LOAD: LargeLoad = {
  part: 'large-256mib',
  program: writer(`scatter ${SMALLEST_MIB}`),
  warm_up_ms: 6000,
};

export const GUESTS: readonly LargeGuest[] = [
  {
    ...withPool(POOL_MIB, { name: 'pool', number: 60, memory_mib: POOL_MIB + SYSTEM_MIB }),
    loads: [
      SMALLEST_LOAD,
      { part: 'large-2gib', program: writer('scatter 2048'), warm_up_ms: 16_000 },
      { part: 'large-skewed', program: writer(`skew ${POOL_MIB}`), warm_up_ms: 16_000 },
      { part: 'large-8gib', program: writer(`scatter ${POOL_MIB}`), warm_up_ms: 40_000 },
    ],
  },
  {
    machine: POSTGRES_MACHINE,
    prepare: fillPostgres,
    loads: [{ part: 'large-postgres', program: UPDATES, warm_up_ms: 30_000 }],
  },
];
