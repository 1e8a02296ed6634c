import { constants } from 'node:fs';
import { link, mkdir, open, rename, rm } from 'node:fs/promises';
import { dirname, resolve } from 'node:path';
import { systemCodeOf } from './error.js';

/**
 * Replaces a file atomically. Syncs the file and its directory, because rename(2) alone is not durable after a power
 * loss.
 */
export async function writeDurably(path: string, content: string | Uint8Array, mode: number): Promise<void> {
  await write(path, `${path}.new`, content, mode, () => rename(`${path}.new`, path));
}

/** Creates a file atomically and durably. @returns false if it already exists; it is then unchanged */
export async function createDurably(
  path: string,
  content: string | Uint8Array,
  mode: number,
): Promise<boolean> {
  const temporary = `${path}.${process.pid}.new`;
  let isNew = true;
  await write(path, temporary, content, mode, async () => {
    await link(temporary, path).catch((error: unknown) => {
      if (systemCodeOf(error) !== 'EEXIST') throw error;
      isNew = false;
    });
    await rm(temporary, { force: true });
  });
  return isNew;
}

async function write(
  path: string,
  temporary: string,
  content: string | Uint8Array,
  mode: number,
  commit: () => Promise<void>,
): Promise<void> {
  try {
    // The temporary name is predictable, so do not follow a symbolic link.
    const file = await open(
      temporary,
      constants.O_WRONLY | constants.O_CREAT | constants.O_TRUNC | constants.O_NOFOLLOW,
      mode,
    );
    try {
      // A file left by an interrupted write keeps its mode, which may be too open for this content.
      if (((await file.stat()).mode & 0o077 & ~mode) !== 0) await file.chmod(mode);
      await file.writeFile(content);
      await file.sync();
    } finally {
      await file.close();
    }
    await commit();
  } catch (error) {
    await rm(temporary, { force: true }).catch(() => undefined);
    throw error;
  }
  await syncFolderOf(path);
}

/** Creates a directory and its missing parents durably. @returns false if it already exists */
export async function mkdirDurably(path: string, mode = 0o777): Promise<boolean> {
  const first = await mkdir(path, { recursive: true, mode });
  if (first === undefined) return false;
  for (let folder = resolve(path); folder.startsWith(resolve(first)); folder = dirname(folder))
    await syncFolderOf(folder);
  return true;
}

/** Removes a file, if it exists, so that a power cut does not bring it back. */
export async function removeDurably(path: string): Promise<void> {
  try {
    await rm(path);
  } catch (error) {
    if (systemCodeOf(error) === 'ENOENT') return;
    throw error;
  }
  await syncFolderOf(path);
}

/** Makes the directory entry of a file durable. */
export function syncFolderOf(path: string): Promise<void> {
  return syncPath(dirname(path));
}

/** Makes the contents and the times of a file or directory durable. */
export async function syncPath(path: string): Promise<void> {
  const file = await open(path, 'r');
  await file.sync().finally(() => file.close());
}
