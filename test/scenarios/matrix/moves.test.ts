// Failures during switchover, promotion and initial sync.
import { MOVES } from '../../chaos/sequences/moves.js';
import { tell } from './rows.js';

tell(MOVES);
