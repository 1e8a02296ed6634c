import { constants } from 'node:fs';
import { link, open, rename, rm } from 'node:fs/promises';
import { dirname } from 'node:path';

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
      if (!(error instanceof Error && 'code' in error && error.code === 'EEXIST')) throw error;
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

/** Makes the directory entry of a file durable. */
export async function syncFolderOf(path: string): Promise<void> {
  const folder = await open(dirname(path), 'r');
  try {
    await folder.sync();
  } finally {
    await folder.close();
  }
}
