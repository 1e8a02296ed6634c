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

const extent = v.object({ start: v.number(), length: v.number(), zero: v.boolean() });

/** Lists the ranges of a raw image that are not holes, in ascending order. */
export async function* dataExtents(image: string): AsyncGenerator<{ start: number; length: number }> {
  const args = ['map', '--force-share', '--output=json', '-f', 'raw', image];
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
