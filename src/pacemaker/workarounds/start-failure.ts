// Keeps the reason for a failed start until the stop that follows it.
//
// Pacemaker keeps the results of cancelled monitors. On a node that has ever been the primary, it therefore demotes an
// instance whose start has failed. The failure of that demote replaces the start's in the CIB, so it must repeat the reason.
// Nothing here throws, because the record must not change the result of an action.
//
// Pacemaker versions: all. Observed with 2.1.5; no later release is known to differ.
import { mkdir, readFile, rm, writeFile } from 'node:fs/promises';
import { dirname } from 'node:path';
import type { ResourcePaths } from '../../common/paths.js';

export async function recordStartFailure({ start_failure }: ResourcePaths, reason: string): Promise<void> {
  await mkdir(dirname(start_failure), { recursive: true, mode: 0o755 })
    .then(() => writeFile(start_failure, reason, { mode: 0o600 }))
    .catch(() => undefined);
}

export function readStartFailure({ start_failure }: ResourcePaths): Promise<string | undefined> {
  return readFile(start_failure, 'utf8').catch(() => undefined);
}

export async function clearStartFailure({ start_failure }: ResourcePaths): Promise<void> {
  await rm(start_failure, { force: true }).catch(() => undefined);
}
