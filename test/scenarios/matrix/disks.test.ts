// Storage failures in the state directory.
import { DISKS } from '../../chaos/sequences/disks.js';
import { tell } from './rows.js';

tell(DISKS);
