// Describes the state of many files with one child process. See `reachable.ts` for why it is a child.
import { createHash } from 'node:crypto';
import { readFile } from 'node:fs/promises';
import { execa } from 'execa';

export interface WatchedFiles {
  /** Any change of these files counts. */
  readonly files: readonly string[];
  /** Writes to these do not count. Their replacement, their permissions and the loss of their contents do. */
  readonly written: readonly string[];
}

const flag = (test: string): string[] => [',', test, '-printf', test];

/**
 * Also changes with the mounts of this host. Waits for as long as the storage hangs.
 * @returns undefined if find(1) cannot run
 */
export async function fingerprintOf({ files, written }: WatchedFiles): Promise<string | undefined> {
  const isWritten = written.flatMap((path) => ['-path', path.replace(/[*?[\\]/g, '\\$&'), '-o']);
  const { exitCode, stdout } = await execa(
    'find',
    [
      ...['-L', ...files, ...written, '-maxdepth', '0', '-printf', '\\n%p %y %D %i %m %U'],
      ...[',', '(', ...isWritten, '-printf', ' %s %C@', ')'],
      ...[',', '-size', '0', '-printf', ' empty'],
      ...flag('-readable'),
      ...flag('-writable'),
    ],
    { reject: false, stdin: 'ignore', stderr: 'ignore' },
  );
  // A missing file gives the exit code 1, and is part of the state.
  if (exitCode !== 0 && exitCode !== 1) return undefined;
  const mounts = await readFile('/proc/self/mountinfo');
  return createHash('sha256').update(stdout).update(mounts).digest('hex');
}
