// Opens the files of a backup, which may come from anywhere.
import { constants } from 'node:fs';
import { open, type FileHandle } from 'node:fs/promises';
import { buffer } from 'node:stream/consumers';
import { AgentError, messageOf, quote, systemCodeOf } from '../common/error.js';

export interface BackupFile {
  readonly path: string;
  readonly handle: FileHandle;
  readonly bytes: number;
  /** Lets another process open the same file, even if `path` has been replaced. */
  readonly descriptor_path: string;
}

/**
 * Opens a regular file. A symbolic link could put any file of the host on the guest's disk.
 * @returns undefined if the file does not exist
 * @throws AgentError refused
 */
export async function openBackupFile(path: string): Promise<BackupFile | undefined> {
  let handle;
  try {
    // Without O_NONBLOCK, opening a FIFO would wait for a writer.
    handle = await open(path, constants.O_RDONLY | constants.O_NOFOLLOW | constants.O_NONBLOCK);
  } catch (error) {
    if (systemCodeOf(error) === 'ENOENT') return undefined;
    const message =
      systemCodeOf(error) === 'ELOOP'
        ? `${path} is a symbolic link: replace it with the file itself`
        : `failed to read ${path}: ${quote(messageOf(error))}`;
    throw new AgentError('refused', message, { cause: error });
  }
  const found = await handle.stat();
  if (found.isFile())
    return { path, handle, bytes: found.size, descriptor_path: `/proc/${process.pid}/fd/${handle.fd}` };
  await handle.close();
  throw new AgentError('refused', `${path} is not a regular file: use another backup`);
}

/** @returns undefined if the file does not exist @throws AgentError refused */
export async function readBackupFile(path: string, max_bytes: number): Promise<Buffer | undefined> {
  const file = await openBackupFile(path);
  if (!file) return undefined;
  const contents = await buffer(file.handle.createReadStream({ end: max_bytes }));
  if (contents.length <= max_bytes) return contents;
  throw new AgentError('refused', `${path} has more than ${max_bytes} bytes: use another backup`);
}
