import { cp, mkdir, mkdtemp, readFile, readdir, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { pathsOf, type ResourcePaths } from '../../src/common/paths.js';
import {
  findReplacedDisk,
  markInvalidated,
  markRestored,
  migrateLineages,
  readCopies,
} from '../../src/state/disk-copies.js';
import { releasedPath } from '../fixtures/released.js';

const SAMPLE = resolve('test/contract/copies.json');

/** A node with one bitmap, whose engine is the shell script `script`. */
async function nodeWith(script: string): Promise<{ paths: ResourcePaths; engine: string }> {
  const directory = await mkdtemp(join(tmpdir(), 'kemari-copies-'));
  onTestFinished(() => rm(directory, { recursive: true }));
  const paths = pathsOf('vm1', { KEMARI_STATE_DIR: directory });
  const engine = join(directory, 'kemari-engine');
  await mkdir(paths.state_dir);
  await writeFile(join(paths.state_dir, 'vda.marks'), '');
  await writeFile(engine, `#!/bin/sh\n${script}\n`, { mode: 0o755 });
  return { paths, engine };
}

test("the engine's sample loads with all its fields", async () => {
  const { paths, engine } = await nodeWith(`cat '${SAMPLE}'`);
  expect(await readCopies(paths, engine)).toEqual(JSON.parse(await readFile(SAMPLE, 'utf8')));
});

test('a node without a bitmap does not run the engine', async () => {
  const { paths, engine } = await nodeWith('exit 1');
  await rm(join(paths.state_dir, 'vda.marks'));
  expect(await readCopies(paths, engine)).toEqual([]);
  await rm(paths.state_dir, { recursive: true });
  expect(await readCopies(paths, engine)).toEqual([]);
});

test.for([
  ['echo Input/output error >&2; exit 1', 'Input/output error', 10_000],
  ['echo "[{}]"', 'name', 10_000],
  ['exec sleep 5', '100', 100],
] as const)('a tool that runs "%s" gives an error with a remedy', async ([script, cause, timeout_ms]) => {
  const { paths, engine } = await nodeWith(script);
  await expect(readCopies(paths, engine, timeout_ms)).rejects.toThrow(
    new RegExp(
      `^failed to read the dirty bitmaps in ${paths.state_dir} .*${cause}.*: check that file system`,
    ),
  );
});

test('the engine gets the arguments of an invalidation and of a restore', async () => {
  const { paths, engine } = await nodeWith('printf "%s|" "$@" >> "$0.calls"');
  await markInvalidated(paths, engine, 'vda');
  await markRestored(paths, engine, { name: 'vda', label: '/one\ninode 1\n', above: 1799216261638 });
  const file = join(paths.state_dir, 'vda.marks');
  expect(await readFile(`${engine}.calls`, 'utf8')).toBe(
    `invalidate|${file}|mark-restored|${file}|--above|1799216261638|--|/one\ninode 1\n|`,
  );
});

test('a device store does not count as a replaced disk', async () => {
  const { paths, engine } = await nodeWith(`cat '${SAMPLE}'`);
  const replaced = (await readCopies(paths, engine)).map((copy) => ({ ...copy, is_replaced: true }));
  expect(findReplacedDisk(replaced)).toBe('vda');
  expect(findReplacedDisk(replaced.map((copy) => ({ ...copy, name: 'nvram' })))).toBeUndefined();
});

// All samples are of generation 2. The record of 0.4.0 has no generation, so it never expires.
test.for([
  ['0.4.0', 6, true],
  ['0.5.0', 2, true],
  ['0.5.0', 6, false],
  ['0.8.0', 2, true],
  ['0.8.0', 6, false],
] as const)('the lineage of release %s at generation %d stays: %s', async ([release, generation, isKept]) => {
  const { paths } = await nodeWith('exit 1');
  await cp(join(releasedPath(release), 'n1'), paths.state_dir, { recursive: true });
  const state = JSON.parse(await readFile(paths.state, 'utf8')) as object;
  await writeFile(paths.state, JSON.stringify({ ...state, generation }));
  await migrateLineages(paths);
  const files = await readdir(paths.state_dir);
  expect(files.includes('vda.lineage')).toBe(isKept);
  expect(files).not.toContain('lineage-generation');
});
