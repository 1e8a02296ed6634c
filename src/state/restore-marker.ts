// A file that exists while `kemari restore` writes the disks. It keeps a half-restored VM from starting.
import { existsSync } from 'node:fs';
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import * as v from 'valibot';
import { mkdirDurably, removeDurably, syncPath, writeDurably } from '../common/durable-file.js';
import { AgentError } from '../common/error.js';
import type { ResourcePaths } from '../common/paths.js';
import { identify, isAlive } from '../common/process-identity.js';

/** Release 0.2.0 leaves the file empty. */
const marker = v.object({
  generation: v.number(),
  process: v.optional(v.object({ pid: v.number(), start_time: v.number() })),
  /** Absent up to release 0.8.0, which restores all disks. */
  kept: v.optional(v.array(v.string())),
});

export interface UnfinishedRestore {
  /** The generation of the restored disks, if the marker records it. */
  readonly generation: number | undefined;
  readonly is_running: boolean;
  /** The writable disks that the restore leaves unchanged. Every other one may be partly written. */
  readonly kept: readonly string[];
}

function markerOf({ state_dir }: ResourcePaths): string {
  return join(state_dir, 'restore-incomplete');
}

export function isRestoreIncomplete(paths: ResourcePaths): boolean {
  return existsSync(markerOf(paths));
}

/** @returns undefined if no restore is running or was interrupted on this node */
export async function readUnfinishedRestore(paths: ResourcePaths): Promise<UnfinishedRestore | undefined> {
  if (!isRestoreIncomplete(paths)) return undefined;
  const found = await readFile(markerOf(paths), 'utf8')
    .then((text) => v.parse(marker, JSON.parse(text)))
    .catch(() => undefined);
  return {
    generation: found?.generation,
    is_running: found?.process !== undefined && isAlive(found.process),
    kept: found?.kept ?? [],
  };
}

/** Records that this process restores all writable disks except `kept` as `generation`. */
export async function markRestoreIncomplete(
  paths: ResourcePaths,
  generation: number,
  kept: readonly string[],
): Promise<void> {
  await mkdirDurably(paths.state_dir, 0o700);
  const record = { generation, process: identify(process.pid), kept };
  await writeDurably(markerOf(paths), `${JSON.stringify(record)}\n`, 0o600);
}

/** Also makes earlier deletions in the state directory durable, before the marker goes. */
export async function clearRestoreMarker(paths: ResourcePaths): Promise<void> {
  await syncPath(paths.state_dir);
  await removeDurably(markerOf(paths));
}

/** @throws AgentError refused */
export async function requireNoRunningRestore(paths: ResourcePaths): Promise<void> {
  if ((await readUnfinishedRestore(paths))?.is_running !== true) return;
  throw new AgentError('refused', `a restore of ${paths.resource} is running on this node: wait for it`);
}

/** @throws AgentError state-unusable */
export function requireNoRestore(paths: ResourcePaths): void {
  if (!isRestoreIncomplete(paths)) return;
  const message = `a restore of ${paths.resource} is running or was interrupted on this node: see docs/troubleshooting.md`;
  throw new AgentError('state-unusable', message);
}
