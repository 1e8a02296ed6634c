// The layout of a backup directory.
import { join } from 'node:path';
import * as v from 'valibot';
import { AgentError, messageOf, quote } from '../common/error.js';
import { limits } from '../common/limits.js';
import { readBackupFile } from './backup-file.js';

/** Written last. A directory without it is not a backup. */
export const MANIFEST_FILE = 'backup.json';
export const DOMAIN_FILE = 'domain.xml';

const count = v.pipe(v.number(), v.safeInteger(), v.minValue(0));

const digest = v.pipe(v.string(), v.regex(/^[0-9a-f]{64}$/));

const disk = v.object({
  name: v.pipe(v.string(), v.regex(/^[\w-]{1,64}$/)),
  bytes: count,
  /** See `imageChecksum`. */
  checksum: v.optional(digest),
  /** The mount point of the file system that held the guest's image file. */
  mount: v.optional(v.string()),
});

/** Release 0.2.0 writes none of the optional fields, and ignores them. */
const manifest = v.object({
  version: v.literal(1),
  resource: v.string(),
  vm_uuid: v.pipe(v.string(), v.uuid()),
  node: v.string(),
  /** The point in time. */
  time: v.pipe(v.string(), v.isoTimestamp()),
  /** The acknowledged checkpoint, or null if the guest was unprotected. */
  checkpoint: v.nullable(count),
  frozen_file_systems: count,
  domain_sha256: v.optional(digest),
  disks: v.array(disk),
});
export type Manifest = v.InferOutput<typeof manifest>;

/** The raw image of a disk. */
export function imageOf(directory: string, disk: string): string {
  return join(directory, `${disk}.img`);
}

/** @throws AgentError refused */
export async function readManifest(directory: string): Promise<Manifest> {
  const path = join(directory, MANIFEST_FILE);
  const text = await readBackupFile(path, limits.record_bytes);
  if (!text)
    throw new AgentError('refused', `${directory} is not a complete backup: it has no ${MANIFEST_FILE}`);
  try {
    const found = v.parse(manifest, JSON.parse(text.toString()));
    const hasChecksums = found.domain_sha256 !== undefined;
    if (found.disks.some(({ checksum }) => (checksum !== undefined) !== hasChecksums))
      throw new Error('a checksum is missing');
    return found;
  } catch (error) {
    throw new AgentError('refused', `failed to read ${path}: ${quote(messageOf(error))}`, { cause: error });
  }
}
