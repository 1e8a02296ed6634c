// The sync points of a node's disks. They reveal a node that has returned from a snapshot; see sync_points.rs.
import * as v from 'valibot';
import type { ResourcePaths } from '../common/paths.js';
import { BITMAP_SUFFIX, disksWithFile, hasInconsistentDisk, readBitmapPoints } from './bitmap-file.js';
import { lineageRecordedAt } from './disk-lineage.js';

export const syncPoints = v.object({
  /** `own` is the last point that the disk has reached. Its peer is known to have recorded `common` too. */
  disks: v.array(v.object({ name: v.string(), own: v.number(), common: v.number() })),
  /** The wall-clock time at which the node last began to run the guest or to hold its replica. */
  began_ms: v.number(),
});
export type SyncPoints = v.InferOutput<typeof syncPoints>;

/** Returns undefined if the disks have no points, are inconsistent or cannot be examined. Never throws. */
export function readSyncPoints(paths: ResourcePaths): Promise<SyncPoints | undefined> {
  // A node that cannot read its state directory cannot boot the guest, and publishes no node state.
  return read(paths).catch(() => undefined);
}

async function read(paths: ResourcePaths): Promise<SyncPoints | undefined> {
  const disks: SyncPoints['disks'] = [];
  for (const name of await disksWithFile(paths, BITMAP_SUFFIX)) {
    const points = await readBitmapPoints(paths, name);
    if (points && points.own > 0) disks.push({ name, ...points });
  }
  if (disks.length === 0 || (await hasInconsistentDisk(paths))) return undefined;
  return { disks, began_ms: await lineageRecordedAt(paths) };
}
