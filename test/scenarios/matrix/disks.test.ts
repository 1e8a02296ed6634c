// Storage failures in the state directory.
import { DISKS } from '../../chaos/sequences/disks.js';
import { testFaults } from './rows.js';

testFaults(DISKS);
