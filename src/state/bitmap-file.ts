// What the agent reads and writes of the dirty bitmap files. The engine owns their format; see bitmap_file.rs.
import { open, readdir } from 'node:fs/promises';
import { join } from 'node:path';
import { removeDurably, writeDurably } from '../common/durable-file.js';
import { systemCodeOf } from '../common/error.js';
import type { ResourcePaths } from '../common/paths.js';

export const BITMAP_SUFFIX = '.marks';
/** See disk-lineage.ts. */
export const LINEAGE_SUFFIX = '.lineage';
const MAGIC = 'KEMARIbm';
const CONSISTENT_OFFSET = 12;
const HAS_CONTENT_OFFSET = 14;
const ID_RANGE = [16, 32] as const;
const CLOSED_MTIME_OFFSET = 48;
const READ_BYTES = 64;
const POINTS_MAGIC = 'KEMARIsp';
const POINTS_BYTES = 32;

/** A bitmap file with these contents makes the engine treat the disk as inconsistent. */
export const INVALIDATED = 'KEMARI invalidated\n';
/** Precedes the replica ID and the label of a restored disk. */
export const RESTORED = 'KEMARI restored ';

export function bitmapPath({ state_dir }: ResourcePaths, disk: string): string {
  return join(state_dir, `${disk}${BITMAP_SUFFIX}`);
}

export function lineagePath({ state_dir }: ResourcePaths, disk: string): string {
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

/** Whether a local disk replica is invalidated or the target of an unfinished resync. */
export async function hasInconsistentDisk(paths: ResourcePaths): Promise<boolean> {
  const disks = await disksWithFile(paths, BITMAP_SUFFIX);
  const headers = await Promise.all(disks.map((disk) => readHeader(paths, disk)));
  return headers.some(
    (header) => header === INVALIDATED || (header.startsWith(MAGIC) && header[CONSISTENT_OFFSET] === '\0'),
  );
}

/** Whether the engine has seen data on this disk. */
export async function hadContent(paths: ResourcePaths, disk: string): Promise<boolean> {
  const header = await readHeader(paths, disk);
  return header.startsWith(MAGIC) && header[HAS_CONTENT_OFFSET] === '\x01';
}

/** The modification time of an image in ns, if the engine has closed it cleanly. */
export async function closedMtime(paths: ResourcePaths, disk: string): Promise<bigint | undefined> {
  const header = await readHeader(paths, disk);
  if (!header.startsWith(MAGIC) || header.length < READ_BYTES) return undefined;
  return Buffer.from(header, 'latin1').readBigInt64LE(CLOSED_MTIME_OFFSET) || undefined;
}

/** The upper half of the replica ID. The engine changes it if the disk was replaced or modified; see recognition.rs. */
export async function lineageOf(paths: ResourcePaths, disk: string): Promise<string | undefined> {
  return replicaIdOf(await readHeader(paths, disk))?.slice(0, 16);
}

/** The sync points at the end of the file. Releases up to 0.7.0 write none. */
export async function readBitmapPoints(
  paths: ResourcePaths,
  disk: string,
): Promise<{ readonly own: number; readonly common: number } | undefined> {
  const file = await open(bitmapPath(paths, disk));
  try {
    const position = Math.max((await file.stat()).size - POINTS_BYTES, 0);
    const { buffer } = await file.read({ buffer: Buffer.alloc(POINTS_BYTES), position });
    if (!buffer.toString('latin1').startsWith(POINTS_MAGIC)) return undefined;
    return { own: Number(buffer.readBigUInt64LE(8)), common: Number(buffer.readBigUInt64LE(16)) };
  } finally {
    await file.close();
  }
}

/** Declares the disk inconsistent until a resync completes. */
export async function markInvalidated(paths: ResourcePaths, disk: string): Promise<void> {
  await writeDurably(bitmapPath(paths, disk), INVALIDATED, 0o600);
  await removeDurably(lineagePath(paths, disk));
}

/** Forces a full resync from the disk with `label`. The disk keeps its lineage, so that the other copies accept it. */
export async function markRestored(paths: ResourcePaths, disk: string, label: string): Promise<void> {
  const id = replicaIdOf(await readHeader(paths, disk));
  const path = bitmapPath(paths, disk);
  await removeDurably(lineagePath(paths, disk));
  await (id === undefined ? removeDurably(path) : writeDurably(path, `${RESTORED}${id}\n${label}`, 0o600));
}

function replicaIdOf(header: string): string | undefined {
  if (header.startsWith(RESTORED)) return /^[0-9a-f]{32}/.exec(header.slice(RESTORED.length))?.[0];
  if (!header.startsWith(MAGIC)) return undefined;
  return Buffer.from(header.slice(...ID_RANGE), 'latin1').toString('hex');
}

/** @returns the first bytes in Latin-1, or an empty string if the file is missing */
async function readHeader(paths: ResourcePaths, disk: string): Promise<string> {
  const file = await open(bitmapPath(paths, disk)).catch((error: unknown) => {
    if (systemCodeOf(error) !== 'ENOENT') throw error;
  });
  if (!file) return '';
  try {
    const { buffer, bytesRead } = await file.read(Buffer.alloc(READ_BYTES));
    return buffer.toString('latin1', 0, bytesRead);
  } finally {
    await file.close();
  }
}
