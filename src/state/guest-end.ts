// Records how a stop has ended the guest, so that `kemari release` can warn of a forced power-off.
import { closeSync, openSync, readFileSync } from 'node:fs';
import { writeFile } from 'node:fs/promises';
import type { ResourcePaths } from '../common/paths.js';

const GUEST_ENDS = ['shut-down', 'forced-off'] as const;
export type GuestEnd = (typeof GUEST_ENDS)[number];

type RunDir = Pick<ResourcePaths, 'run_dir'>;

const fileOf = ({ run_dir }: RunDir): string => `${run_dir}/guest-end`;

/** Writes in place, because a watcher holds the file open. Never throws, because a full /run must not fail a stop. */
export async function recordGuestEnd(paths: RunDir, end: GuestEnd): Promise<void> {
  await writeFile(fileOf(paths), end, { mode: 0o600 }).catch(() => undefined);
}

/**
 * Opens the record before a stop, because the stop deletes the run directory.
 * @returns a function that reads the record once. Its result is undefined if nothing was recorded since this call
 */
export function watchGuestEnd(paths: RunDir): () => GuestEnd | undefined {
  let file: number;
  try {
    file = openSync(fileOf(paths), 'w+', 0o600);
  } catch {
    // No instance runs on this node, or /run is full.
    return () => undefined;
  }
  return () => {
    const text = readFileSync(file, 'utf8');
    closeSync(file);
    return GUEST_ENDS.find((end) => end === text);
  };
}
