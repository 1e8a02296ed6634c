// The multi-step rows of the failure matrix. Each waits for a specific state before its next fault, which makes it
// reproducible.
import { ALONE } from './sequences/alone.js';
import { DISKS } from './sequences/disks.js';
import { HOSTS } from './sequences/hosts.js';
import { MOVES } from './sequences/moves.js';
import type { Sequence } from './sequences/steps.js';

export const SEQUENCES: readonly Sequence[] = [...ALONE, ...MOVES, ...HOSTS, ...DISKS];
