// Host power loss and maintenance mode.
import { HOSTS } from '../../chaos/sequences/hosts.js';
import { testFaults } from './rows.js';

testFaults(HOSTS);
