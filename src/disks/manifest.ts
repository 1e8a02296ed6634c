// The layout of a backup directory.
import { lstat } from 'node:fs/promises';
import { join } from 'node:path';
import * as v from 'valibot';
import { AgentError, messageOf, quote, systemCodeOf } from '../common/error.js';
import { limits } from '../common/limits.js';
import { readBackupFile } from './backup-file.js';

/** Written last. A directory without it is not a backup. */
export const MANIFEST_FILE = 'backup.json';
export const DOMAIN_FILE = 'domain.xml';

const count = v.pipe(v.number(), v.safeInteger(), v.minValue(0));

const digest = v.pipe(v.string(), v.regex(/^[0-9a-f]{64}$/));

const uuid = v.pipe(v.string(), v.uuid());

const disk = v.object({
  name: v.pipe(v.string(), v.regex(/^[\w-]{1,64}$/)),
  bytes: count,
  /** See `imageChecksum`. */
  checksum: v.optional(digest),
  /** The mount point of the file system that held the guest's image file. */
  mount: v.optional(v.string()),
  /** Names this backup of this disk in the engine's change record. */
  id: v.optional(uuid),
  /** Present if the image holds only the changes since the disk `base_id` of the base backup. */
  overlay: v.optional(v.object({ base_id: uuid, file_bytes: count })),
});
export type DiskEntry = v.InferOutput<typeof disk>;

/** Release 0.2.0 writes none of the optional fields, and ignores them. */
const manifest = v.object({
  /** An incremental backup has version 2, which release 0.2.0 refuses. */
  version: v.picklist([1, 2]),
  /** Version 2: the directory of the base backup, relative to this one. */
  base: v.optional(v.string()),
  resource: v.string(),
  vm_uuid: uuid,
  node: v.string(),
  /** The point in time. */
  time: v.pipe(v.string(), v.isoTimestamp()),
  /** Orders the backups that `kemari backup --all` makes in one directory, whatever the clock says. */
  sequence: v.optional(count),
  /** The acknowledged checkpoint, or null if the guest was unprotected. */
  checkpoint: v.nullable(count),
  frozen_file_systems: count,
  domain_sha256: v.optional(digest),
  disks: v.array(disk),
});
export type Manifest = v.InferOutput<typeof manifest>;

/** The raw image of a disk, or its qcow2 overlay. */
export function imageOf(directory: string, disk: { name: string; overlay?: object | undefined }): string {
  return join(directory, `${disk.name}.${disk.overlay ? 'qcow2' : 'img'}`);
}

/** False only if the manifest certainly does not exist. */
export function hasManifest(directory: string): Promise<boolean> {
  return lstat(join(directory, MANIFEST_FILE)).then(
    () => true,
    (error: unknown) => !['ENOENT', 'ENOTDIR', 'ELOOP'].includes(systemCodeOf(error) ?? ''),
  );
}

/** @throws AgentError refused */
export async function readManifest(directory: string, file: string = MANIFEST_FILE): Promise<Manifest> {
  const path = join(directory, file);
  const text = await readBackupFile(path, limits.record_bytes);
  if (!text) throw new AgentError('refused', `${directory} is not a complete backup: it has no ${file}`);
  try {
    const found = v.parse(manifest, JSON.parse(text.toString()));
    const hasChecksums = found.domain_sha256 !== undefined;
    if (found.disks.some(({ checksum }) => (checksum !== undefined) !== hasChecksums))
      throw new Error('a checksum is missing');
    const isIncremental = found.disks.some(({ overlay }) => overlay);
    if (isIncremental && (found.version !== 2 || found.base === undefined || !hasChecksums))
      throw new Error('the fields of an incremental backup are incomplete');
    return found;
  } catch (error) {
    throw new AgentError('refused', `failed to read ${path}: ${quote(messageOf(error))}`, { cause: error });
  }
}
