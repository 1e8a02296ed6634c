// Wall clock steps must not affect timeouts, promotion scores, fencing or replication.
import { CLOCKS } from '../../chaos/faults.js';
import { testFaults } from '../matrix/rows.js';

/** Covers several monitor intervals and exceeds every replication timeout. */
testFaults(CLOCKS, { holds_ms: 12_000, lab: { own_clocks: true } });
