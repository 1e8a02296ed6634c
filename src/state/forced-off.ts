// Records that the supervisor has forced the guest off, so that `kemari release` can warn of it.
import { closeSync, fstatSync, openSync } from 'node:fs';
import { writeFile } from 'node:fs/promises';
import type { ResourcePaths } from '../common/paths.js';

type RunDir = Pick<ResourcePaths, 'run_dir'>;

const fileOf = ({ run_dir }: RunDir): string => `${run_dir}/forced-off`;

/** Writes in place, because a watcher holds the file open. Never throws, because a full /run must not fail a stop. */
export async function recordForcedOff(paths: RunDir): Promise<void> {
  await writeFile(fileOf(paths), 'true\n', { mode: 0o600 }).catch(() => undefined);
}

/**
 * Opens the record before a stop, because the stop deletes the run directory.
 * @returns a function that tells, once, whether the guest was forced off since this call
 */
export function watchForcedOff(paths: RunDir): () => boolean {
  let file: number;
  try {
    file = openSync(fileOf(paths), 'w', 0o600);
  } catch {
    // No instance runs on this node, or /run is full.
    return () => false;
  }
  return () => {
    const { size } = fstatSync(file);
    closeSync(file);
    return size > 0;
  };
}
