// The temporary directories of a trial VM. Each is named after its process, so that a later trial can tell an abandoned one.
import { lstat, mkdir, readdir, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { AgentError, messageOf } from '../common/error.js';
import { identify, isAlive } from '../common/process-identity.js';

/** The directory PARENT/PREFIX-PID-START_TIME of this process. */
export function ownFolder(parent: string, prefix: string): string {
  return join(parent, `${prefix}-${process.pid}-${identify(process.pid)?.start_time ?? 0}`);
}

/** Removes the directories that SIGKILL or a host failure has left. */
export async function removeAbandoned(parent: string, prefix: string): Promise<void> {
  // The later checks report a missing parent.
  for (const name of await readdir(parent).catch(() => [])) {
    const [, found, pid, start_time] = /^(.*)-(\d+)-(\d+)$/.exec(name) ?? [];
    if (found !== prefix || isAlive({ pid: Number(pid), start_time: Number(start_time) })) continue;
    const path = join(parent, name);
    // Any user can create an entry in /var/tmp, and another trial may have just removed this one.
    const entry = await lstat(path).catch(() => undefined);
    if (entry?.isDirectory() && entry.uid === process.geteuid?.()) await remove(path);
  }
}

/** Creates a private directory, and removes it after `work`. @throws AgentError refused, or the error of `work` */
export async function withFolder<Result>(path: string, work: () => Promise<Result>): Promise<Result> {
  await mkdir(path, { mode: 0o700 }).catch((error: unknown) => {
    const message = `failed to create ${path} (${messageOf(error)}): check that file system`;
    throw new AgentError('refused', message, { cause: error });
  });
  try {
    return await work();
  } finally {
    await remove(path);
  }
}

function remove(path: string): Promise<void> {
  return rm(path, { recursive: true, force: true, maxRetries: 3 });
}
