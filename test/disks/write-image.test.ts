import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { execa } from 'execa';
import { expect, onTestFinished, test } from 'vitest';
import { writeImage } from '../../src/disks/write-image.js';

const MIB = 2 ** 20;

test.for([
  ['raw', MIB],
  ['raw', MIB + 512],
  ['raw', 4 * MIB],
  ['qcow2', MIB + 512],
] as const)('a %s disk of 4 MiB has only zeros after a backup of %i bytes', async ([format, bytes]) => {
  // The restore uses direct I/O, which a tmpfs may refuse.
  const folder = await mkdtemp('/var/tmp/kemari-restore-');
  onTestFinished(() => rm(folder, { recursive: true }));
  const [filename, plain, path] = [join(folder, 'backup'), join(folder, 'plain'), join(folder, 'disk')];
  await writeFile(filename, Buffer.alloc(bytes, 'backup'));
  await writeFile(plain, Buffer.alloc(4 * MIB, 'later'));
  await execa('qemu-img', ['convert', '-f', 'raw', '-O', format, plain, path]);

  const source = `json:${JSON.stringify({ driver: 'raw', file: { driver: 'file', filename } })}`;
  const disk = {
    name: 'vda',
    source: { kind: 'local', path },
    format,
    read_only: false,
    is_replicated: true,
    is_new: false,
  } as const;
  await writeImage({ source, bytes }, disk, new AbortController().signal, () => undefined);

  await execa('qemu-img', ['convert', '-f', format, '-O', 'raw', path, plain]);
  const expected = Buffer.concat([Buffer.alloc(bytes, 'backup')], 4 * MIB);
  expect((await readFile(plain)).equals(expected)).toBe(true);
});
