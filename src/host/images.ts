import { existsSync } from 'node:fs';
import { execa } from 'execa';
import * as v from 'valibot';
import { limits } from '../common/limits.js';
import type { DiskFormat } from '../domain/disk-source.js';

/** What `qemu-img map` prints. */
const extents = v.array(v.object({ zero: v.boolean() }));

/** Whether the allocation map of an image file or NBD export shows its first `bytes` bytes as zero. */
export async function isUnwritten(image: string, format: DiskFormat, bytes: number): Promise<boolean> {
  const args = ['map', '--force-share', '--output=json', `--max-length=${bytes}`, '-f', format, image];
  const { stdout } = await execa('qemu-img', args, {
    timeout: limits.mounts_ms,
    maxBuffer: limits.cib_bytes,
  });
  return v.parse(extents, JSON.parse(stdout)).every(({ zero }) => zero);
}

/** Copies a small image into another format. */
export async function convertImage(
  source: string,
  from: DiskFormat,
  target: string,
  to: DiskFormat,
): Promise<void> {
  await execa('qemu-img', ['convert', '-f', from, '-O', to, source, target], { timeout: limits.mounts_ms });
}

/** Creates an empty qcow2 image on the backing file `base`, without opening that file. */
export async function createOverlayImage(
  path: string,
  bytes: number,
  base: string,
  format: DiskFormat,
): Promise<void> {
  const args = ['create', '-f', 'qcow2', '-u', '-b', base, '-F', format, path, String(bytes)];
  await execa('qemu-img', args, { timeout: limits.action_ms });
}

const extent = v.object({ start: v.number(), length: v.number(), zero: v.boolean() });

/** Lists the ranges of an image that are not holes, in ascending order. */
export async function* dataExtents(
  image: string,
  format: DiskFormat = 'raw',
): AsyncGenerator<{ start: number; length: number }> {
  const args = ['map', '--force-share', '--output=json', '-f', format, image];
  const child = execa('qemu-img', args, { stdin: 'ignore', buffer: { stdout: false } });
  try {
    // qemu-img prints one extent per line. The whole list of a fragmented image may not fit in memory.
    for await (const line of child) {
      const [text] = /\{.*\}/.exec(line) ?? [];
      const found = text === undefined ? undefined : v.parse(extent, JSON.parse(text));
      if (found?.zero === false) yield found;
    }
  } finally {
    child.kill();
  }
}

export interface BaseImage {
  /** An absolute path, or a name with a protocol. */
  readonly path: string;
  /** Undefined if the header leaves it to QEMU to detect. */
  readonly format: string | undefined;
  /** `unknown`: the image is not a local file, or its header cannot be read. */
  readonly state: 'present' | 'missing' | 'unknown';
}

const header = v.object({
  'full-backing-filename': v.optional(v.string()),
  'backing-filename-format': v.optional(v.string()),
});
/** libvirt's limit. It also ends a chain that has a cycle. */
const CHAIN_MAX = 200;

/** Does not open the base image. */
async function readHeader(path: string, format: string | undefined) {
  const args = ['info', '--force-share', '--output=json', ...(format ? ['-f', format] : []), path];
  const { failed, stdout } = await execa('qemu-img', args, { reject: false, timeout: limits.mounts_ms });
  return failed ? undefined : v.parse(header, JSON.parse(stdout));
}

/** The base images of a qcow2 image, nearest first. Returns undefined if the image cannot be read on this host. */
export async function baseImages(image: string): Promise<BaseImage[] | undefined> {
  let found = existsSync(image) ? await readHeader(image, 'qcow2') : undefined;
  if (!found) return undefined;
  const bases: BaseImage[] = [];
  while (found?.['full-backing-filename'] !== undefined && bases.length < CHAIN_MAX) {
    const path: string = found['full-backing-filename'];
    const format: string | undefined = found['backing-filename-format'];
    const isLocal: boolean = path.startsWith('/');
    const exists: boolean = isLocal && existsSync(path);
    found = exists ? await readHeader(path, format) : undefined;
    bases.push({ path, format, state: found ? 'present' : isLocal && !exists ? 'missing' : 'unknown' });
  }
  return bases;
}
