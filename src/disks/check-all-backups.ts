// Checks every backup in the directory of `kemari backup --all`.
import { readdir, realpath } from 'node:fs/promises';
import { join } from 'node:path';
import { AgentError, messageOf, systemCodeOf } from '../common/error.js';
import { checkBackup } from './check-backup.js';
import { hasManifest, type Manifest } from './manifest.js';
import type { Reporter } from './reporter.js';
import type { VerifiedImages } from './stored-backup.js';

export type Check =
  | { readonly directory: string; readonly manifest: Manifest }
  | { readonly directory: string; readonly error: string };

/**
 * Reads each image once. Omits a backup that is deleted meanwhile.
 * @throws AgentError refused if `root` has no backups, or `signal` is aborted
 */
export async function checkAllBackups(root: string, signal: AbortSignal, report: Reporter): Promise<Check[]> {
  const checks: Check[] = [];
  const directories = new Set<string>();
  for (const parent of await entriesOf(root))
    try {
      for (const entry of await entriesOf(parent))
        if (await hasManifest(entry)) directories.add(await realpath(entry).catch(() => entry));
    } catch (error) {
      checks.push({ directory: parent, error: messageOf(error) });
    }
  if (directories.size + checks.length === 0)
    throw new AgentError(
      'refused',
      `${root} has no backups: mount its storage, or name the directory of kemari backup --all`,
    );
  const verified: VerifiedImages = new Map();
  for (const [at, directory] of [...directories].entries()) {
    const numbered: Reporter = {
      ...report,
      progress(activity, done_bytes, total_bytes) {
        report.progress(`${activity} backup ${at + 1} of ${directories.size}`, done_bytes, total_bytes);
      },
    };
    try {
      checks.push({ directory, manifest: await checkBackup(directory, signal, numbered, verified) });
    } catch (error) {
      if (signal.aborted) throw error;
      if (await hasManifest(directory)) checks.push({ directory, error: messageOf(error) });
    }
  }
  return checks;
}

/** A file has no entries. @throws AgentError refused */
async function entriesOf(directory: string): Promise<string[]> {
  try {
    const names = (await readdir(directory)).filter((name) => name !== 'lost+found');
    return names.sort().map((name) => join(directory, name));
  } catch (error) {
    if (['ENOENT', 'ENOTDIR'].includes(systemCodeOf(error) ?? '')) return [];
    throw new AgentError('refused', `failed to read ${directory}: ${messageOf(error)}`, { cause: error });
  }
}
