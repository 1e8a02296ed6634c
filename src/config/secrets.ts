// Checks the files that hold the secrets of a VM. No message contains their contents.
import { stat } from 'node:fs/promises';
import { AgentError, messageOf, systemCodeOf } from '../common/error.js';
import { secretFilesOf, type DiskStorage } from '../domain/disk-source.js';

function isPrivate({ mode, uid }: { readonly mode: number; readonly uid: number }): boolean {
  return (mode & 0o077) === 0 && (uid === 0 || uid === process.geteuid?.());
}

/** Whether other users than root can access the file. */
export async function isExposed(path: string): Promise<boolean> {
  return !isPrivate(await stat(path));
}

async function problemOf(path: string): Promise<string | undefined> {
  try {
    const found = await stat(path);
    if (!found.isFile() || found.size === 0) return 'is empty or not a file: write the secret to it';
    if (!isPrivate(found)) return 'is not private: chown root and chmod 600 it';
    return undefined;
  } catch (error) {
    return `cannot be read (${systemCodeOf(error) ?? messageOf(error)}): copy it to this host`;
  }
}

/** @throws AgentError missing-requirement if a secret file of the disks is missing, empty or not private. */
export async function checkSecrets(disks: readonly DiskStorage[]): Promise<void> {
  for (const path of new Set(disks.flatMap(secretFilesOf))) {
    const problem = await problemOf(path);
    if (problem !== undefined) throw new AgentError('missing-requirement', `the secret ${path} ${problem}`);
  }
}
