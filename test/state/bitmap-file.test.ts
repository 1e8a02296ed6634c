import { mkdir, mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { pathsOf } from '../../src/common/paths.js';
import {
  INVALIDATED,
  RESTORED,
  bitmapPath,
  hadContent,
  hasInconsistentDisk,
  markRestored,
} from '../../src/state/bitmap-file.js';

test('the engine uses the same file contents', async () => {
  const source = await readFile('native/src/disk/replication/bitmap_file.rs', 'utf8');
  expect(source).toContain(`b${JSON.stringify(INVALIDATED)}`);
  expect(source).toContain(JSON.stringify(RESTORED));
  expect(source).toContain('page[12..14].copy_from_slice(&u16::from(header.copy.is_consistent)');
});

test('one inconsistent or invalidated bitmap makes the node inconsistent', async () => {
  const directory = await mkdtemp(join(tmpdir(), 'kemari-bitmap-'));
  onTestFinished(() => rm(directory, { recursive: true }));
  const paths = pathsOf('vm1', { KEMARI_STATE_DIR: directory });
  expect(await hasInconsistentDisk(paths)).toBe(false);

  const consistent = await readFile('test/fixtures/released/0.1.0/n2/vda.marks');
  await mkdir(paths.state_dir);
  await writeFile(bitmapPath(paths, 'vda'), consistent);
  expect(await hasInconsistentDisk(paths)).toBe(false);
  for (const contents of [Buffer.from(consistent).fill(0, 12, 14), INVALIDATED]) {
    await writeFile(bitmapPath(paths, 'vdb'), contents);
    expect(await hasInconsistentDisk(paths)).toBe(true);
  }
});

test('a restored disk keeps the replica ID of its bitmap, also in a second restore', async () => {
  const directory = await mkdtemp(join(tmpdir(), 'kemari-bitmap-'));
  onTestFinished(() => rm(directory, { recursive: true }));
  const paths = pathsOf('vm1', { KEMARI_STATE_DIR: directory });
  await mkdir(paths.state_dir);
  await writeFile(bitmapPath(paths, 'vda'), await readFile('test/fixtures/released/0.1.0/n2/vda.marks'));
  expect(await hadContent(paths, 'vda')).toBe(true);
  for (const label of ['/one\ninode 1\n', '/other\ninode 2\n']) {
    await markRestored(paths, 'vda', label);
    expect(await readFile(bitmapPath(paths, 'vda'), 'utf8')).toBe(
      `${RESTORED}6a21f4a034c9422f9d51802db7936089\n${label}`,
    );
  }
  expect(await hasInconsistentDisk(paths)).toBe(false);
});
