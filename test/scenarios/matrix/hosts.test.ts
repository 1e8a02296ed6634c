// Host power loss and maintenance mode.
import { HOSTS } from '../../chaos/sequences/hosts.js';
import { tell } from './rows.js';

tell(HOSTS);
