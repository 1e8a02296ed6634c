// forced-boot.json: what the last `kemari force-boot` on this node decided.
import { join } from 'node:path';
import * as v from 'valibot';
import { mkdirDurably, writeDurably } from '../common/durable-file.js';
import { eraOf } from '../common/era.js';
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
  /** The eras that the command knew of. Releases up to 0.8.0 neither write nor read this. */
  known_eras: v.optional(v.array(v.number())),
});
export type ForcedBoot = v.InferOutput<typeof forcedBoot>;

/** Whether `kemari force-boot` has chosen this node, and the guest has not booted since. */
export function isForced(record: ForcedBoot | undefined, { generation, sync }: DurableState): boolean {
  return sync === 'clean' && record?.generation === generation;
}

/**
 * The `known_eras` of a new record. Pure.
 * @param generations those of this node, of its peers and of the fencing constraint
 * @param earlier the record that the new one replaces
 */
export function knownEras(generations: readonly number[], earlier: ForcedBoot | undefined): number[] {
  const used = generations.filter((generation) => generation > 0);
  const eras = used.length > 0 ? used.map(eraOf) : [0];
  const inherited = earlier && eras.includes(eraOf(earlier.generation)) ? (earlier.known_eras ?? []) : [];
  return [...new Set([...inherited, ...eras])];
}

/** Whether `generation` stems from another forced boot, which has an earlier era but was unknown to this one. Pure. */
export function overlooksEra(record: ForcedBoot, generation: number): boolean {
  const { known_eras = [] } = record;
  const era = eraOf(generation);
  // An era before all known ones belongs to the common history.
  return era < eraOf(record.generation) && !known_eras.includes(era) && known_eras.some((one) => one < era);
}

const fileOf = ({ state_dir }: ResourcePaths): string => join(state_dir, 'forced-boot.json');

/** Returns undefined if the file is missing or unusable. That is safe: without a record, no resync crosses an era. */
export async function readForcedBoot(paths: ResourcePaths): Promise<ForcedBoot | undefined> {
  return await readRecord(fileOf(paths), forcedBoot);
}

export async function writeForcedBoot(paths: ResourcePaths, record: ForcedBoot): Promise<void> {
  await mkdirDurably(paths.state_dir, 0o700);
  await writeDurably(fileOf(paths), `${JSON.stringify(record, null, 2)}\n`, 0o600);
}
