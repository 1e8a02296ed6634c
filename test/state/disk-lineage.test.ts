import { cp, mkdir, mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { pathsOf } from '../../src/common/paths.js';
import { bitmapPath, markInvalidated, markRestored } from '../../src/state/bitmap-file.js';
import { findReplacedDisk, recordLineages, renewStaleLineages } from '../../src/state/disk-lineage.js';
import { initialState } from '../../src/state/durable-state.js';
import { releasedPath } from '../fixtures/released.js';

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
  await recordLineages(paths, 5);
  const start = async (generation: number) => {
    const state = {
      ...initialState('6f1c1d2e-3a4b-4c5d-8e6f-7a8b9c0d1e2f'),
      generation,
      owner: 'n1',
      sync: 'clean',
    };
    await writeFile(paths.state, JSON.stringify(state));
    await renewStaleLineages(paths);
  };
  return { paths, change, start };
}

test('only a recorded guest disk with another lineage counts as replaced', async () => {
  const { paths, change } = await recordedNode();
  await Promise.all([change('vda', RENEWED), change('vdb', LINEAGE), change('nvram', LINEAGE)]);
  expect(await findReplacedDisk(paths)).toBeUndefined();
  await change('vda', LINEAGE);
  expect(await findReplacedDisk(paths)).toBe('vda');
  await recordLineages(paths, 5);
  expect(await findReplacedDisk(paths)).toBeUndefined();
});

test.for([markInvalidated, markRestored])('the operator has chosen the contents: %o', async (mark) => {
  const { paths, change, start } = await recordedNode();
  await mark(paths, 'vda', '');
  await start(6);
  await change('vda', LINEAGE);
  expect(await findReplacedDisk(paths)).toBeUndefined();
});

test('a replaced disk stays barred through restarts, until an earlier release has run the guest on it', async () => {
  const { paths, change, start } = await recordedNode();
  await change('vda', LINEAGE);
  await start(5);
  expect(await findReplacedDisk(paths)).toBe('vda');
  await start(6);
  expect(await findReplacedDisk(paths)).toBeUndefined();
});

test.for([true, false])(
  'a disk that is replaced after an earlier release has stopped stays barred (writable: %s)',
  async (is_writable) => {
    const { paths, change, start } = await recordedNode();
    if (!is_writable) await mkdir(join(paths.state_dir, 'lineage-generation.new'));
    await start(6);
    await change('vda', LINEAGE);
    await start(6);
    expect(await findReplacedDisk(paths)).toBe('vda');
  },
);

// All samples are of generation 2. The record of 0.4.0 has no generation, so it never expires.
test.for([
  ['0.4.0', 6],
  ['0.5.0', 2],
  ['0.6.0', 2],
  ['0.7.0', 2],
  ['0.8.0', 2],
] as const)(
  'the record of release %s matches its bitmap, and reveals a replaced disk',
  async ([release, generation]) => {
    const { paths, change, start } = await recordedNode();
    await rm(paths.state_dir, { recursive: true });
    await cp(join(releasedPath(release), 'n1'), paths.state_dir, { recursive: true });
    expect(await findReplacedDisk(paths)).toBeUndefined();
    await change('vda', LINEAGE);
    await start(generation);
    expect(await findReplacedDisk(paths)).toBe('vda');
  },
);
