// The guests of npm run bench -- --large, and the loads that run on each.
import { withPool, type PreparedMachine } from '../heavy/guests.js';
import { fillPool, writer, type Program } from '../heavy/programs.js';
import { POSTGRES_MACHINE, UPDATES, fillPostgres } from './postgres.js';
import type { Part } from './selection.js';

export interface LargeLoad {
  readonly part: Part;
  readonly program: Program;
  /** The load of the unprotected guest, if that guest cannot run `program`. */
  readonly unprotected?: Program;
  /** The engine takes longer to adapt to a larger range. */
  readonly warm_up_ms: number;
}

export interface LargeGuest extends PreparedMachine {
  readonly prepareUnprotected: PreparedMachine['prepare'];
  readonly loads: readonly LargeLoad[];
}

/** The rate of the synthetic writer in an unprotected guest. */
export const WRITES_PER_SECOND = 18_000;

const POOL_MIB = 8192;
/** The guest's kernel needs this much beside the pool. Two copies of the guest then fit into 18 GiB. */
const SYSTEM_MIB = 768;
/** A third pool of the full size would not fit into 24 GiB. A smaller one can only make the unprotected guest faster. */
const UNPROTECTED_POOL_MIB = 1024;

function poolLoad(part: Part, pattern: 'scatter' | 'skew', mib: number, warm_up_ms: number): LargeLoad {
  const unprotected = writer(`${pattern} ${Math.min(mib, UNPROTECTED_POOL_MIB)}`);
  return { part, program: writer(`${pattern} ${mib}`), unprotected, warm_up_ms };
}

export const SMALLEST_MIB = 256;
export const SMALLEST_LOAD = poolLoad('large-256mib', 'scatter', SMALLEST_MIB, 6000);

export const GUESTS: readonly LargeGuest[] = [
  {
    ...withPool(POOL_MIB, { name: 'pool', number: 60, memory_mib: POOL_MIB + SYSTEM_MIB }),
    prepareUnprotected: (guest) => fillPool(guest, UNPROTECTED_POOL_MIB),
    loads: [
      SMALLEST_LOAD,
      poolLoad('large-2gib', 'scatter', 2048, 16_000),
      poolLoad('large-skewed', 'skew', POOL_MIB, 16_000),
      poolLoad('large-8gib', 'scatter', POOL_MIB, 40_000),
    ],
  },
  {
    machine: POSTGRES_MACHINE,
    prepare: fillPostgres,
    prepareUnprotected: fillPostgres,
    loads: [{ part: 'large-postgres', program: UPDATES, warm_up_ms: 30_000 }],
  },
];
