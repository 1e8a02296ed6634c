// Failures during fencing and the transition to unprotected operation.
import { ALONE } from '../../chaos/sequences/alone.js';
import { tell } from './rows.js';

tell(ALONE);
