// The history of this node's replicated disks. The engine alone reads and writes DISK.marks, so this module runs its tools.
import { readFile, readdir } from 'node:fs/promises';
import { join } from 'node:path';
import { execa } from 'execa';
import * as v from 'valibot';
import { bounded } from '../common/bounded.js';
import { removeDurably } from '../common/durable-file.js';
import { AgentError, messageOf, quote, systemCodeOf } from '../common/error.js';
import { limits } from '../common/limits.js';
import type { ResourcePaths } from '../common/paths.js';
import { isStoreName } from '../common/store-summary.js';
import { DurableStore } from './durable-state.js';

export const BITMAP_SUFFIX = '.marks';
/** Releases up to 0.8.0 keep the last used lineage in this file. The engine imports and deletes it. */
const LINEAGE_SUFFIX = '.lineage';

/** A cold boot. `after` is the last point that the disk had reached before it. */
export const bootRecord = v.object({ id: v.string(), after: v.number() });
export type BootRecord = v.InferOutput<typeof bootRecord>;

/** The output of `kemari-engine copies`. The golden sample is test/contract/copies.json. */
export const diskCopies = v.array(
  v.object({
    name: v.string(),
    /** `inconsistent`: the disk is invalidated, or the target of an unfinished resync. */
    state: v.picklist(['consistent', 'inconsistent', 'restored', 'damaged']),
    /** Copies of one disk have the same lineage. Null if the bitmap is invalidated or damaged. */
    lineage: v.nullable(v.string()),
    /** The engine has seen data on the disk. */
    has_content: v.boolean(),
    /** The modification time of an image, if the engine has closed it cleanly. */
    closed_mtime_ns: v.nullable(v.pipe(v.string(), v.regex(/^-?\d+$/))),
    /** Another disk held the guest's data when this node last had the guest or its replica. */
    is_replaced: v.boolean(),
    /** The disk has gone back in time without its bitmap. */
    is_rolled_back: v.boolean(),
    /** The last sync point that the disk has reached, or 0. */
    own: v.number(),
    /** The last sync point that its peer is known to have recorded too. */
    common: v.number(),
    /** The newest boot comes last. */
    boots: v.array(bootRecord),
  }),
);
export type DiskCopy = v.InferOutput<typeof diskCopies>[number];

function bitmapPath({ state_dir }: ResourcePaths, disk: string): string {
  return join(state_dir, `${disk}${BITMAP_SUFFIX}`);
}

function lineagePath({ state_dir }: ResourcePaths, disk: string): string {
  return join(state_dir, `${disk}${LINEAGE_SUFFIX}`);
}

/** The target names of the files in the state directory that end in one of the suffixes. */
export async function disksWithFile({ state_dir }: ResourcePaths, ...suffixes: string[]): Promise<string[]> {
  const files = await readdir(state_dir).catch((error: unknown) => {
    if (systemCodeOf(error) === 'ENOENT') return [];
    throw error;
  });
  const namesOf = (suffix: string) =>
    files.filter((file) => file.endsWith(suffix)).map((file) => file.slice(0, -suffix.length));
  return [...new Set(suffixes.flatMap(namesOf))];
}

function toolError(task: string, why: string): AgentError {
  const remedy = 'check that file system, and reinstall Kemari if kemari-engine does not run';
  return new AgentError('state-unusable', `failed to ${task} (${quote(why)}): ${remedy}`);
}

async function runTool(engine: string, args: string[], task: string, timeout_ms: number): Promise<string> {
  const running = execa(engine, args, { reject: false, stdin: 'ignore', timeout: timeout_ms });
  // A process that is blocked on a hung disk does not end at its timeout.
  const result = await bounded('kemari-engine', running, timeout_ms).catch((error: unknown) => {
    throw toolError(task, messageOf(error));
  });
  if (result.failed) throw toolError(task, result.stderr || (result.shortMessage ?? ''));
  return result.stdout;
}

/**
 * Describes each disk that has a dirty bitmap. Starts no process if there is none. The engine examines a disk at its
 * start, so the result does not show a later replacement or rollback.
 * @throws AgentError state-unusable, or the error of a state directory that cannot be listed
 */
export async function readCopies(
  paths: ResourcePaths,
  engine: string,
  timeout_ms: number = limits.host_probe_ms,
): Promise<DiskCopy[]> {
  if ((await disksWithFile(paths, BITMAP_SUFFIX)).length === 0) return [];
  const task = `read the dirty bitmaps in ${paths.state_dir}`;
  const text = await runTool(engine, ['copies', paths.state_dir], task, timeout_ms);
  const parsed = v.safeParse(v.pipe(v.string(), v.parseJson(), diskCopies), text);
  if (!parsed.success) throw toolError(task, parsed.issues[0].message);
  return parsed.output;
}

export function hasInconsistentDisk(copies: readonly DiskCopy[]): boolean {
  return copies.some(({ state }) => state === 'inconsistent');
}

/** Device stores have their own rules; see fencing/promotion/device-stores.ts. */
export function findReplacedDisk(copies: readonly DiskCopy[]): string | undefined {
  return copies.find(({ name, is_replaced }) => is_replaced && !isStoreName(name))?.name;
}

/** Declares the disk inconsistent until a resync completes. @throws AgentError state-unusable */
export async function markInvalidated(paths: ResourcePaths, engine: string, disk: string): Promise<void> {
  const path = bitmapPath(paths, disk);
  await runTool(engine, ['invalidate', path], `invalidate ${path}`, limits.action_ms);
}

export interface RestoredDisk {
  readonly name: string;
  /** See `labelOf`. */
  readonly label: string;
  /** The highest point that any node has published for this disk, or 0. */
  readonly above: number;
}

/** Forces a full resync from the disk, which the other copies accept. @throws AgentError state-unusable */
export async function markRestored(
  paths: ResourcePaths,
  engine: string,
  { name, label, above }: RestoredDisk,
): Promise<void> {
  const path = bitmapPath(paths, name);
  const args = ['mark-restored', path, '--above', String(above), '--', label];
  await runTool(engine, args, `record the restore in ${path}`, limits.action_ms);
}

/** Deletes the history of a disk. */
export async function forgetCopy(paths: ResourcePaths, disk: string): Promise<void> {
  await removeDurably(bitmapPath(paths, disk));
  await removeDurably(lineagePath(paths, disk));
}

/**
 * Removes `lineage-generation`, the generation of the DISK.lineage files of releases 0.5.0 to 0.8.0. If state.json has a
 * later one, those files are stale, and the engine must not import them. Call this before the engine starts.
 */
export async function migrateLineages(paths: ResourcePaths): Promise<void> {
  const path = join(paths.state_dir, 'lineage-generation');
  const recorded = await readFile(path, 'utf8').catch(() => undefined);
  if (recorded === undefined) return;
  const durable = await new DurableStore(paths).load().catch(() => null);
  // The supervisor reports an unusable state.json, and starts no engine.
  if (durable === null) return;
  if (/^\d+$/.test(recorded) && (durable?.generation ?? 0) > Number(recorded))
    for (const disk of await disksWithFile(paths, LINEAGE_SUFFIX))
      await removeDurably(lineagePath(paths, disk));
  await removeDurably(path);
}
