// The sync endpoint is recorded in the run directory, so that `status` can show it without querying the cluster.
import { writeFile } from 'node:fs/promises';
import * as v from 'valibot';
import type { ResourcePaths } from '../common/paths.js';
import { readRecord } from './read-record.js';

const syncRecord = v.object({
  address: v.string(),
  port: v.number(),
  /** Null unless the address defaults to a Corosync link. */
  corosync_link: v.nullable(v.number()),
  /** The port of every address that has none of its own. */
  default_port: v.optional(v.number()),
});
export type SyncRecord = v.InferOutput<typeof syncRecord>;

const fileOf = ({ run_dir }: ResourcePaths): string => `${run_dir}/sync.json`;

export async function writeSyncRecord(paths: ResourcePaths, record: SyncRecord): Promise<void> {
  await writeFile(fileOf(paths), `${JSON.stringify(record)}\n`, { mode: 0o600 });
}

/** Returns null if there is no valid record. */
export async function readSyncRecord(paths: ResourcePaths): Promise<SyncRecord | null> {
  return (await readRecord(fileOf(paths), syncRecord)) ?? null;
}
