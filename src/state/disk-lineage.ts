// DISK.lineage: which disk held the guest's data when this node last had the guest or its replica. A generation does not
// show that the operator has since put a stale copy or another image in its place.
import { readFile, stat } from 'node:fs/promises';
import { join } from 'node:path';
import { removeDurably, writeDurably } from '../common/durable-file.js';
import { systemCodeOf } from '../common/error.js';
import { isStoreName } from '../common/store-summary.js';
import type { ResourcePaths } from '../common/paths.js';
import { BITMAP_SUFFIX, disksWithFile, lineageOf, lineagePath } from './bitmap-file.js';
import { DurableStore } from './durable-state.js';

/** The generation of the records. It has its own file, because release 0.4.0 compares the whole of DISK.lineage. */
function generationPath({ state_dir }: ResourcePaths): string {
  return join(state_dir, 'lineage-generation');
}

/** When `recordLineages` last ran, in milliseconds since 1970. Returns 0 if it never has. */
export async function lineageRecordedAt(paths: ResourcePaths): Promise<number> {
  const found = await stat(generationPath(paths)).catch((error: unknown) => {
    if (systemCodeOf(error) !== 'ENOENT') throw error;
  });
  return Math.floor(found?.mtimeMs ?? 0);
}

interface Lineage {
  readonly disk: string;
  readonly recorded: string | undefined;
  readonly present: string | undefined;
}

/** The recorded and the present lineage of each replicated disk. Device stores have their own rules. */
async function readLineages(paths: ResourcePaths): Promise<Lineage[]> {
  const disks = (await disksWithFile(paths, BITMAP_SUFFIX)).filter((disk) => !isStoreName(disk));
  return await Promise.all(
    disks.map(async (disk) => ({
      disk,
      recorded: await readFile(lineagePath(paths, disk), 'utf8').catch(() => undefined),
      present: await lineageOf(paths, disk),
    })),
  );
}

/** Records that the present disks hold the guest's data of `generation`. */
export async function recordLineages(paths: ResourcePaths, generation: number): Promise<void> {
  await writeRecords(paths, await readLineages(paths), generation);
}

async function writeRecords(
  paths: ResourcePaths,
  disks: readonly Lineage[],
  generation: number,
): Promise<void> {
  for (const { disk, recorded, present } of disks)
    if (present !== undefined && present !== recorded)
      await writeDurably(lineagePath(paths, disk), present, 0o600);
  const path = generationPath(paths);
  // The directory may be full. Records without a generation never expire, which is safe.
  await writeDurably(path, String(generation), 0o600).catch(() => removeDurably(path));
}

/**
 * Renews the records if a release that does not maintain them has had the guest since. Call this before the engine starts.
 * The bitmaps then still describe the disks of that release, so the engine reveals a later replacement.
 */
export async function renewStaleLineages(paths: ResourcePaths): Promise<void> {
  const recorded = await readFile(generationPath(paths), 'utf8').catch(() => '');
  if (!/^\d+$/.test(recorded)) return;
  // The supervisor reports an unusable state.json.
  const durable = await new DurableStore(paths).load().catch(() => undefined);
  if (!durable || durable.generation <= Number(recorded)) return;
  // A restore also raises the generation. The records that it has removed must not return.
  const disks = (await readLineages(paths)).filter((disk) => disk.recorded !== undefined);
  await writeRecords(paths, disks, durable.generation);
}

/** Names a disk that differs from the record, as of the engine's last start. Never throws. */
export async function findReplacedDisk(paths: ResourcePaths): Promise<string | undefined> {
  // A node that cannot read its state directory cannot start a generation either.
  const disks = await readLineages(paths).catch(() => []);
  return disks.find(({ recorded, present }) => recorded !== undefined && recorded !== present)?.disk;
}
