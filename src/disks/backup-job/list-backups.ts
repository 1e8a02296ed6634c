// Reads what the retention must know about the backups in a VM's directory.
import { readdir, realpath } from 'node:fs/promises';
import { dirname, join, resolve } from 'node:path';
import { messageOf } from '../../common/error.js';
import { findFailedCheck } from '../failed-check.js';
import { hasManifest, readManifest } from '../manifest.js';
import { StoredBackup } from '../stored-backup.js';
import type { ListedBackup } from './retention.js';

export interface Listing {
  readonly backups: readonly ListedBackup[];
  /** The errors of incremental backups whose manifest cannot be read. Such a backup may need any other. */
  readonly unreadable: readonly string[];
}

/** @param parent has no symbolic links */
export async function listBackups(parent: string, vm_uuid: string): Promise<Listing> {
  const backups = new Map<string, ListedBackup>();
  const unreadable: string[] = [];
  for (const name of await readdir(parent)) {
    const directory = await followLinks(join(parent, name));
    if (!(await hasManifest(directory))) continue;
    try {
      const manifest = await readManifest(directory);
      const is_own = manifest.vm_uuid === vm_uuid && dirname(directory) === parent;
      backups.set(directory, {
        directory,
        base: manifest.base === undefined ? undefined : await followLinks(resolve(directory, manifest.base)),
        time_ms: Date.parse(manifest.time),
        sequence: manifest.sequence,
        is_own,
        is_restorable: is_own && (await isRestorable(directory)),
      });
    } catch (error) {
      if (await mayHaveOverlay(directory)) unreadable.push(messageOf(error));
    }
  }
  return { backups: [...backups.values()], unreadable };
}

/** Leaves a path that leads nowhere unchanged. */
function followLinks(path: string): Promise<string> {
  return realpath(path).catch(() => path);
}

function mayHaveOverlay(directory: string): Promise<boolean> {
  return readdir(directory).then(
    (names) => names.some((name) => name.endsWith('.qcow2')),
    () => true,
  );
}

async function isRestorable(directory: string): Promise<boolean> {
  try {
    const backup = await StoredBackup.open(directory);
    await backup.close();
    return (await findFailedCheck(backup.directories)) === undefined;
  } catch {
    // `kemari check-backup` reports the cause.
    return false;
  }
}
