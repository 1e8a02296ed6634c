// The multi-step rows of the failure matrix. Each waits for a specific state before its next fault, which makes it
// reproducible.
import { FENCING } from './sequences/fencing.js';
import { DISKS } from './sequences/disks.js';
import { HOSTS } from './sequences/hosts.js';
import { MOVES } from './sequences/moves.js';
import type { Sequence } from './sequences/steps.js';

export const SEQUENCES: readonly Sequence[] = [...FENCING, ...MOVES, ...HOSTS, ...DISKS];
