// The guests of npm run bench -- --large, and the loads that run on each.
import { withPool, type PreparedMachine } from '../heavy/guests.js';
import { writer, type Program } from '../heavy/programs.js';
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

export const GUESTS: readonly LargeGuest[] = [
  {
    ...withPool(POOL_MIB, { name: 'pool', number: 60, memory_mib: POOL_MIB + SYSTEM_MIB }),
    loads: [
      { part: 'large-256mib', program: writer('scatter 256'), warm_up_ms: 6000 },
      { part: 'large-2gib', program: writer('scatter 2048'), warm_up_ms: 16_000 },
      { part: 'large-skewed', program: writer(`skew ${POOL_MIB}`), warm_up_ms: 16_000 },
      { part: 'large-8gib', program: writer(`scatter ${POOL_MIB}`), warm_up_ms: 40_000 },
    ],
  },
];
