// The sync points and the boots of a node's disks. They reveal a copy that has gone back in time; see sync_points.rs. Pure.
import * as v from 'valibot';
import { bootRecord, hasInconsistentDisk, type BootRecord, type DiskCopy } from './disk-copies.js';

/** See `DiskCopy`. Release 0.8.0 publishes only the first three fields. */
const diskPoints = v.object({
  name: v.string(),
  own: v.number(),
  common: v.number(),
  lineage: v.optional(v.string()),
  boots: v.optional(v.array(bootRecord), []),
  is_rolled_back: v.optional(v.boolean(), false),
});
export type DiskPoints = v.InferOutput<typeof diskPoints>;

export const syncPoints = v.object({
  disks: v.array(diskPoints),
  /** Only release 0.8.0 reads it. A value above its points tells it that this node has run the guest alone. */
  began_ms: v.optional(v.number()),
});
export type SyncPoints = v.InferOutput<typeof syncPoints>;

/** What a node publishes. Returns undefined if no disk has a history, or if one is inconsistent. */
export function syncPointsOf(copies: readonly DiskCopy[]): SyncPoints | undefined {
  const disks = copies.flatMap(({ name, own, common, lineage, boots, is_rolled_back }) =>
    lineage === null ? [] : { name, own, common, lineage, boots, is_rolled_back },
  );
  if (disks.length === 0 || hasInconsistentDisk(copies)) return undefined;
  const hasRunAlone = disks.some((disk) => unsharedBoot(disk) !== undefined);
  return { disks, began_ms: hasRunAlone ? Number.MAX_SAFE_INTEGER : 0 };
}

/** The last boot of the disk, unless the disk has shared a point since. */
export function unsharedBoot({ boots, common }: DiskPoints): BootRecord | undefined {
  const last = boots.at(-1);
  return last && common <= last.after ? last : undefined;
}

/** A new lineage counts its points from 0 again, so only those of related copies can be compared. */
export function areRelated(one: DiskPoints, other: DiskPoints): boolean {
  const isKnown = one.lineage !== undefined && other.lineage !== undefined;
  return one.name === other.name && (!isKnown || one.lineage === other.lineage);
}

/** Whether `disk` lacks writes that `other` has shared with a peer. The engine applies the same rule to a resync. */
export function lacks(disk: DiskPoints, other: DiskPoints): boolean {
  const boot = other.boots.findLast(({ after }) => after < other.common);
  // The next boot ends the common history. If `disk` does not know `boot`, its first boot does.
  const next = disk.boots[disk.boots.findIndex(({ id }) => id === boot?.id) + 1];
  return (next?.after ?? disk.own) < other.common;
}

/** The highest point that a node has published for the disk, or 0. */
export function highestPoint(published: ReadonlyMap<string, SyncPoints>, disk: string): number {
  const disks = [...published.values()].flatMap((points) => points.disks);
  return Math.max(0, ...disks.filter(({ name }) => name === disk).map(({ own }) => own));
}
