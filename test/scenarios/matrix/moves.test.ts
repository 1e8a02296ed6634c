// Failures during switchover, promotion and initial sync.
import { MOVES } from '../../chaos/sequences/moves.js';
import { testFaults } from './rows.js';

testFaults(MOVES);
