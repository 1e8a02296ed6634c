// A file that exists while `kemari restore` writes the disks. It keeps a half-restored VM from starting.
import { existsSync } from 'node:fs';
import { mkdir, open, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { writeDurably } from '../common/durable-file.js';
import { AgentError } from '../common/error.js';
import type { ResourcePaths } from '../common/paths.js';

function markerOf({ state_dir }: ResourcePaths): string {
  return join(state_dir, 'restore-incomplete');
}

export function isRestoreIncomplete(paths: ResourcePaths): boolean {
  return existsSync(markerOf(paths));
}

export async function markRestoreIncomplete(paths: ResourcePaths): Promise<void> {
  await mkdir(paths.state_dir, { recursive: true, mode: 0o700 });
  await writeDurably(markerOf(paths), '', 0o600);
}

/** Also makes earlier deletions in the state directory durable, before the marker goes. */
export async function clearRestoreMarker(paths: ResourcePaths): Promise<void> {
  const folder = await open(paths.state_dir, 'r');
  try {
    await folder.sync();
    await rm(markerOf(paths), { force: true });
    await folder.sync();
  } finally {
    await folder.close();
  }
}

/** @throws AgentError state-unusable */
export function requireNoRestore(paths: ResourcePaths): void {
  if (!isRestoreIncomplete(paths)) return;
  const message = `a restore of ${paths.resource} is running or was interrupted on this node: see docs/backup.md`;
  throw new AgentError('state-unusable', message);
}
