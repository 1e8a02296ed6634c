// The file that marks a backup whose check has failed. Only its presence counts.
import { lstat, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { systemCodeOf } from '../common/error.js';

export const FAILED_CHECK_FILE = 'check-failed';

/** @param reason is for the operator @throws the error of the file system */
export async function markFailedCheck(directory: string, reason: string): Promise<void> {
  try {
    // The exclusive creation follows no symbolic link.
    await writeFile(join(directory, FAILED_CHECK_FILE), `${reason}\n`, {
      flag: 'wx',
      mode: 0o600,
      flush: true,
    });
  } catch (error) {
    if (systemCodeOf(error) !== 'EEXIST') throw error;
  }
}

/** Returns the first of these backups that has the mark. */
export async function findFailedCheck(directories: readonly string[]): Promise<string | undefined> {
  const marks = await Promise.allSettled(directories.map((one) => lstat(join(one, FAILED_CHECK_FILE))));
  return directories.find((_, index) => marks[index]?.status === 'fulfilled');
}
