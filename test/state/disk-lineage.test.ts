import { mkdir, mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { pathsOf } from '../../src/common/paths.js';
import { bitmapPath, markInvalidated, markRestored } from '../../src/state/bitmap-file.js';
import { findReplacedDisk, recordLineages } from '../../src/state/disk-lineage.js';

/** The offsets of the two halves of the replica ID. */
const [LINEAGE, RENEWED] = [16, 24];

async function recordedNode() {
  const directory = await mkdtemp(join(tmpdir(), 'kemari-lineage-'));
  onTestFinished(() => rm(directory, { recursive: true }));
  const paths = pathsOf('vm1', { KEMARI_STATE_DIR: directory });
  await mkdir(paths.state_dir);
  const bitmap = await readFile('test/fixtures/released/0.1.0/n2/vda.marks');
  const change = (disk: string, at: number) =>
    writeFile(bitmapPath(paths, disk), Buffer.from(bitmap).fill(0, at, at + 8));
  for (const disk of ['vda', 'nvram']) await writeFile(bitmapPath(paths, disk), bitmap);
  await recordLineages(paths);
  return { paths, change };
}

test('only a recorded guest disk with another lineage counts as replaced', async () => {
  const { paths, change } = await recordedNode();
  await Promise.all([change('vda', RENEWED), change('vdb', LINEAGE), change('nvram', LINEAGE)]);
  expect(await findReplacedDisk(paths)).toBeUndefined();
  await change('vda', LINEAGE);
  expect(await findReplacedDisk(paths)).toBe('vda');
  await recordLineages(paths);
  expect(await findReplacedDisk(paths)).toBeUndefined();
});

test.for([markInvalidated, markRestored])('the operator has chosen the contents: %o', async (mark) => {
  const { paths, change } = await recordedNode();
  await mark(paths, 'vda', '');
  await change('vda', LINEAGE);
  expect(await findReplacedDisk(paths)).toBeUndefined();
});
