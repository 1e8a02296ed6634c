// Deletes backups, and what a killed job has left. The caller holds the lock of the VM's directory.
import { lstat, readdir, rename, rmdir } from 'node:fs/promises';
import { basename, join } from 'node:path';
import { removeDurably, syncPath, writeDurably } from '../../common/durable-file.js';
import { systemCodeOf } from '../../common/error.js';
import { limits } from '../../common/limits.js';
import { readBackupFile } from '../backup-file.js';
import { FAILED_CHECK_FILE } from '../failed-check.js';
import { DOMAIN_FILE, MANIFEST_FILE, hasManifest, imageOf, readManifest } from '../manifest.js';

/** The manifest of a backup that is being deleted. It is removed last, because it names the VM and the images. */
const RETIRED_MANIFEST_FILE = `${MANIFEST_FILE}.deleting`;
/** In the VM's directory. It holds the name of the backup that a job is writing. */
const UNFINISHED_FILE = '.kemari-unfinished';
const UNFINISHED_IMAGE = /^[\w-]+\.(?:img|qcow2)(?:\.partial)?$/;

/**
 * After an interruption, each directory that still has a manifest also has all the backups that it needs.
 * @param directories each backup precedes its base
 */
export async function deleteChain(directories: readonly string[]): Promise<void> {
  for (const directory of directories) {
    await rename(join(directory, MANIFEST_FILE), join(directory, RETIRED_MANIFEST_FILE));
    await syncPath(directory);
  }
  for (const directory of directories) await removeRetired(directory);
}

/** Runs `write`, and lets the next job remove the backup `name` if this process is killed meanwhile. */
export async function whileUnfinished<T>(parent: string, name: string, write: () => Promise<T>): Promise<T> {
  const record = join(parent, UNFINISHED_FILE);
  await writeDurably(record, name, 0o600);
  // After a failure the record stays, because the backup may also have failed to remove its files.
  const result = await write();
  await removeDurably(record);
  return result;
}

/** Finishes interrupted deletions, and removes the files of a killed backup. */
export async function removeLeftovers(parent: string, vm_uuid: string): Promise<void> {
  const record = join(parent, UNFINISHED_FILE);
  const unfinished = (await readBackupFile(record, limits.record_bytes))?.toString();
  for (const entry of await readdir(parent, { withFileTypes: true })) {
    const directory = join(parent, entry.name);
    if (!entry.isDirectory() || (await hasManifest(directory))) continue;
    if (entry.name === unfinished) await removeUnfinished(directory);
    else if ((await ownerOfRetired(directory)) === vm_uuid) await removeRetired(directory);
  }
  await removeDurably(record);
}

function ownerOfRetired(directory: string): Promise<string | undefined> {
  return readManifest(directory, RETIRED_MANIFEST_FILE).then(
    ({ vm_uuid }) => vm_uuid,
    () => undefined,
  );
}

async function removeRetired(directory: string): Promise<void> {
  const { disks } = await readManifest(directory, RETIRED_MANIFEST_FILE);
  const images = disks.map((disk) => basename(imageOf(directory, disk)));
  await removeFiles(directory, [...images, DOMAIN_FILE, FAILED_CHECK_FILE, RETIRED_MANIFEST_FILE]);
}

async function removeUnfinished(directory: string): Promise<void> {
  const names = await readdir(directory);
  // An NFS client may have cached the absence of the manifest, but it revalidates a directory that it opens.
  if (names.includes(MANIFEST_FILE)) return;
  const images = names.filter((name) => UNFINISHED_IMAGE.test(name));
  await removeFiles(directory, [...images, `${MANIFEST_FILE}.new`, DOMAIN_FILE]);
}

/** Removes only regular files, and then the directory unless it holds anything else. */
async function removeFiles(directory: string, names: readonly string[]): Promise<void> {
  const present = await readdir(directory);
  for (const path of names.filter((name) => present.includes(name)).map((name) => join(directory, name)))
    if ((await lstat(path)).isFile()) await removeDurably(path);
  try {
    await rmdir(directory);
  } catch (error) {
    if (systemCodeOf(error) !== 'ENOTEMPTY') throw error;
  }
}
