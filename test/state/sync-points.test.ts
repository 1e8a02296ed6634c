import { mkdir, mkdtemp, readFile, rm, utimes, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { pathsOf } from '../../src/common/paths.js';
import { INVALIDATED, bitmapPath } from '../../src/state/bitmap-file.js';
import { readSyncPoints } from '../../src/state/sync-points.js';

test('only a node whose disks are consistent and have points reports some', async () => {
  const directory = await mkdtemp(join(tmpdir(), 'kemari-points-'));
  onTestFinished(() => rm(directory, { recursive: true }));
  const paths = pathsOf('vm1', { KEMARI_STATE_DIR: directory });
  expect(await readSyncPoints(paths)).toBeUndefined();

  const released = await readFile('test/fixtures/released/0.7.0/n2/vda.marks');
  await mkdir(paths.state_dir);
  await writeFile(bitmapPath(paths, 'vda'), released);
  expect(await readSyncPoints(paths)).toBeUndefined();

  // The engine's test `sync_points_have_the_layout_that_the_agent_reads` has the same record.
  const record = Buffer.from(`KEMARIsp\x09\x01${'\0'.repeat(6)}\x08${'\0'.repeat(15)}`, 'latin1');
  await writeFile(bitmapPath(paths, 'vdb'), Buffer.concat([released, record]));
  await writeFile(join(paths.state_dir, 'lineage-generation'), '5');
  await utimes(join(paths.state_dir, 'lineage-generation'), 7, 7);
  expect(await readSyncPoints(paths)).toEqual({
    disks: [{ name: 'vdb', own: 265, common: 8 }],
    began_ms: 7000,
  });

  await writeFile(bitmapPath(paths, 'vda'), INVALIDATED);
  expect(await readSyncPoints(paths)).toBeUndefined();
});
