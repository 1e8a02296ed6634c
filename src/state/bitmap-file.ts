// The consistency flag of the dirty bitmap files. The engine owns their format; see bitmap_file.rs.
import { open, readdir } from 'node:fs/promises';
import { join } from 'node:path';
import { systemCodeOf } from '../common/error.js';
import type { ResourcePaths } from '../common/paths.js';

const SUFFIX = '.marks';
const MAGIC = 'KEMARIbm';
const CONSISTENT_OFFSET = 12;

/** A bitmap file with these contents makes the engine treat the disk as inconsistent. */
export const INVALIDATED = 'KEMARI invalidated\n';

export function bitmapPath({ state_dir }: ResourcePaths, disk: string): string {
  return join(state_dir, `${disk}${SUFFIX}`);
}

/** Whether a local disk replica is invalidated or the target of an unfinished resync. */
export async function hasInconsistentDisk({ state_dir }: ResourcePaths): Promise<boolean> {
  const names = await readdir(state_dir).catch((error: unknown) => {
    if (systemCodeOf(error) === 'ENOENT') return [];
    throw error;
  });
  const bitmaps = names.filter((name) => name.endsWith(SUFFIX)).map((name) => join(state_dir, name));
  return (await Promise.all(bitmaps.map(isInconsistent))).includes(true);
}

async function isInconsistent(path: string): Promise<boolean> {
  const file = await open(path);
  try {
    const { buffer, bytesRead } = await file.read(Buffer.alloc(INVALIDATED.length));
    const header = buffer.toString('latin1', 0, bytesRead);
    return header === INVALIDATED || (header.startsWith(MAGIC) && header[CONSISTENT_OFFSET] === '\0');
  } finally {
    await file.close();
  }
}
