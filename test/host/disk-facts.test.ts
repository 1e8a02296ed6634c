import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { digestDisk, readDiskFacts } from '../../src/host/disk-facts.js';
import { convertImage } from '../../src/host/images.js';

/** Longer than one part that qemu-img converts. */
const BYTES = 65 << 20;

test('the digest covers the last byte, and does not depend on the format', async () => {
  const folder = await mkdtemp(join(tmpdir(), 'kemari-facts-'));
  onTestFinished(() => rm(folder, { recursive: true }));
  const digests = [];
  for (const last of [1, 2]) {
    const [raw, qcow2] = [join(folder, 'disk.img'), join(folder, 'disk,1.qcow2')];
    await writeFile(raw, Buffer.alloc(BYTES).fill(last, BYTES - 1));
    await convertImage(raw, 'raw', qcow2, 'qcow2');
    for (const [name, format] of [
      [raw, 'raw'],
      [qcow2, 'qcow2'],
    ] as const) {
      const disk = { name, format, is_remote: false };
      expect(await readDiskFacts(disk)).toMatchObject({ bytes: BYTES });
      digests.push(await digestDisk(disk, BYTES, new AbortController().signal));
    }
  }
  const [first, , second] = digests;
  expect(digests).toEqual([first, first, second, second]);
  expect(first).not.toBe(second);
});
