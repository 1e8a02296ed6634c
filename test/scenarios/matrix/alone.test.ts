// Failures during fencing and the transition to unprotected operation.
import { FENCING } from '../../chaos/sequences/fencing.js';
import { testFaults } from './rows.js';

testFaults(FENCING);
