// The layout of a backup directory.
import { readFile, stat } from 'node:fs/promises';
import { join } from 'node:path';
import * as v from 'valibot';
import { AgentError, messageOf, quote, systemCodeOf } from '../common/error.js';
import { limits } from '../common/limits.js';

/** Written last. A directory without it is not a backup. */
export const MANIFEST_FILE = 'backup.json';
export const DOMAIN_FILE = 'domain.xml';

const count = v.pipe(v.number(), v.safeInteger(), v.minValue(0));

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
  disks: v.array(v.object({ name: v.pipe(v.string(), v.regex(/^[\w-]{1,64}$/)), bytes: count })),
});
export type Manifest = v.InferOutput<typeof manifest>;

/** The raw image of a disk. */
export function imageOf(directory: string, disk: string): string {
  return join(directory, `${disk}.img`);
}

/** Reads the manifest and checks that each image has its size. @throws AgentError refused */
export async function readBackup(directory: string): Promise<Manifest> {
  const found = await readManifest(directory);
  for (const { name, bytes } of found.disks) {
    const image = imageOf(directory, name);
    const size = (await stat(image).catch(() => undefined))?.size;
    if (size === bytes) continue;
    const problem = size === undefined ? 'is missing' : `has ${size} bytes instead of ${bytes}`;
    throw new AgentError('refused', `${image} ${problem}: use another backup`);
  }
  return found;
}

async function readManifest(directory: string): Promise<Manifest> {
  const path = join(directory, MANIFEST_FILE);
  try {
    const file = await stat(path);
    if (!file.isFile() || file.size > limits.record_bytes) throw new Error('not a small regular file');
    return v.parse(manifest, JSON.parse(await readFile(path, 'utf8')));
  } catch (error) {
    const message =
      systemCodeOf(error) === 'ENOENT'
        ? `${directory} is not a complete backup: it has no ${MANIFEST_FILE}`
        : `failed to read ${path}: ${quote(messageOf(error))}`;
    throw new AgentError('refused', message, { cause: error });
  }
}
