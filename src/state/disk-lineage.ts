// DISK.lineage: which disk held the guest's data when this node last had the guest or its replica. A generation does not
// show that the operator has since put a stale copy or another image in its place.
import { readFile } from 'node:fs/promises';
import { writeDurably } from '../common/durable-file.js';
import { isStoreName } from '../common/store-summary.js';
import type { ResourcePaths } from '../common/paths.js';
import { BITMAP_SUFFIX, disksWithFile, lineageOf, lineagePath } from './bitmap-file.js';

/** The recorded and the present lineage of each replicated disk. Device stores have their own rules. */
async function readLineages(paths: ResourcePaths) {
  const disks = (await disksWithFile(paths, BITMAP_SUFFIX)).filter((disk) => !isStoreName(disk));
  return await Promise.all(
    disks.map(async (disk) => ({
      disk,
      recorded: await readFile(lineagePath(paths, disk), 'utf8').catch(() => undefined),
      present: await lineageOf(paths, disk),
    })),
  );
}

/** Records that the present disks hold the guest's data. */
export async function recordLineages(paths: ResourcePaths): Promise<void> {
  for (const { disk, recorded, present } of await readLineages(paths))
    if (present !== undefined && present !== recorded)
      await writeDurably(lineagePath(paths, disk), present, 0o600);
}

/** Names a disk that differs from the record. The engine must have started. Never throws. */
export async function findReplacedDisk(paths: ResourcePaths): Promise<string | undefined> {
  // A node that cannot read its state directory cannot start a generation either.
  const disks = await readLineages(paths).catch(() => []);
  return disks.find(({ recorded, present }) => recorded !== undefined && recorded !== present)?.disk;
}
