// Replaces a small file even if its file system is full. The file `PATH.reserve` holds the space for that.
import { constants } from 'node:fs';
import { link, open, rename, rm, writeFile } from 'node:fs/promises';
import { syncFolderOf, writeDurably } from '../common/durable-file.js';
import { systemCodeOf } from '../common/error.js';

const RESERVE_BYTES = 1024;

/** Like `writeDurably`. A file system that never overwrites in place, such as Btrfs, can still be too full. */
export async function writeWithReserve(path: string, content: string, mode: number): Promise<void> {
  const reserve = `${path}.reserve`;
  try {
    await writeDurably(path, content, mode);
  } catch (error) {
    if (!['ENOSPC', 'EDQUOT'].includes(systemCodeOf(error) ?? '')) throw error;
    await swapIn(path, reserve, content).catch(() => {
      throw error;
    });
    return;
  }
  await writeFile(reserve, ' '.repeat(RESERVE_BYTES), { mode, flag: 'wx', flush: true }).catch(
    async (error: unknown) => {
      if (systemCodeOf(error) !== 'EEXIST') await rm(reserve, { force: true }).catch(() => undefined);
    },
  );
}

/** Overwrites the reserve and renames it into place. The replaced file becomes the next reserve. */
async function swapIn(path: string, reserve: string, content: string): Promise<void> {
  const file = await open(reserve, constants.O_WRONLY | constants.O_NOFOLLOW);
  try {
    await file.writeFile(content);
    await file.truncate(Buffer.byteLength(content));
    await file.sync();
  } finally {
    await file.close();
  }
  const replaced = `${path}.old`;
  await link(path, replaced).catch(() => undefined);
  await rename(reserve, path);
  await rename(replaced, reserve).catch(() => undefined);
  await syncFolderOf(path);
}
