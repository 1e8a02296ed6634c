// forced-boot.json: what the last `kemari force-boot` on this node decided.
import { join } from 'node:path';
import * as v from 'valibot';
import { mkdirDurably, writeDurably } from '../common/durable-file.js';
import type { ResourcePaths } from '../common/paths.js';
import type { DurableState } from './durable-state.js';
import { readRecord } from './read-record.js';

export const forcedBoot = v.object({
  /** The generation that the command gave to this node's state.json. */
  generation: v.number(),
  /** For earlier eras, the last generation whose acknowledged writes are all on the chosen disks. */
  includes: v.array(v.number()),
  /** The fingerprints of the candidates that the operator rejected at the first start, by node. */
  discards: v.record(v.string(), v.string()),
});
export type ForcedBoot = v.InferOutput<typeof forcedBoot>;

/** Whether `kemari force-boot` has chosen this node, and the guest has not booted since. */
export function isForced(record: ForcedBoot | undefined, { generation, sync }: DurableState): boolean {
  return sync === 'clean' && record?.generation === generation;
}

const fileOf = ({ state_dir }: ResourcePaths): string => join(state_dir, 'forced-boot.json');

/** Returns undefined if the file is missing or unusable. That is safe: the record only grants permissions. */
export async function readForcedBoot(paths: ResourcePaths): Promise<ForcedBoot | undefined> {
  return await readRecord(fileOf(paths), forcedBoot);
}

export async function writeForcedBoot(paths: ResourcePaths, record: ForcedBoot): Promise<void> {
  await mkdirDurably(paths.state_dir, 0o700);
  await writeDurably(fileOf(paths), `${JSON.stringify(record, null, 2)}\n`, 0o600);
}
