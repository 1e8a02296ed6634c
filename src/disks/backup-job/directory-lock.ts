// Lets one job at a time write to a VM's directory, also from different nodes.
import { constants } from 'node:fs';
import { open, type FileHandle } from 'node:fs/promises';
import { join } from 'node:path';
import { execa } from 'execa';
import { AgentError } from '../../common/error.js';

const LOCK_FILE = '.kemari-lock';
const CONFLICT_EXIT_CODE = 75;

/**
 * The lock belongs to the open file, so it ends when the caller closes the result or dies. See flock(2).
 * @returns undefined if another process holds the lock
 * @throws AgentError refused if the file system has no locks
 */
export async function lockDirectory(directory: string): Promise<FileHandle | undefined> {
  const path = join(directory, LOCK_FILE);
  // NFS grants an exclusive lock only on a file that is open for writing.
  const file = await open(path, constants.O_RDWR | constants.O_CREAT | constants.O_NOFOLLOW, 0o600);
  const options = ['--nonblock', '--conflict-exit-code', String(CONFLICT_EXIT_CODE)];
  // execa passes on any descriptor, but its types list only the first ten.
  const result = await execa('flock', [...options, '0'], { stdin: file.fd as 3, reject: false });
  if (!result.failed) return file;
  await file.close();
  if (result.exitCode === CONFLICT_EXIT_CODE) return undefined;
  const why = result.stderr || String(result.shortMessage);
  throw new AgentError('refused', `failed to lock ${path}: ${why}; use a file system that supports flock`);
}
