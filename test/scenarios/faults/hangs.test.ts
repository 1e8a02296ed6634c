// Process hangs and Pacemaker daemon crashes. Other scenarios cover crashes of Kemari processes.
import { HANGS_AND_DAEMONS } from '../../chaos/faults.js';
import { testFaults } from '../matrix/rows.js';

testFaults(HANGS_AND_DAEMONS);
