import { mkdir, mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { pathsOf } from '../../src/common/paths.js';
import { pendingChanges, recordDomain } from '../../src/state/pending-changes.js';

test("lists the engine's differences and an edit of the domain XML", async () => {
  const folder = await mkdtemp(join(tmpdir(), 'kemari-pending-'));
  onTestFinished(() => rm(folder, { recursive: true }));
  const paths = pathsOf('vm1', { KEMARI_RUN_DIR: folder });
  const xml = join(folder, 'vm1.xml');
  await mkdir(paths.run_dir);
  expect(await pendingChanges(paths)).toEqual([]);

  await writeFile(xml, '<domain/>');
  await recordDomain(paths, xml);
  await writeFile(xml, '<domain/>');
  expect(await pendingChanges(paths)).toEqual([]);

  await writeFile(join(paths.run_dir, 'pending.json'), '["firmware"]');
  await writeFile(xml, '<domain></domain>');
  expect(await pendingChanges(paths)).toEqual(['firmware', 'domain XML']);

  await writeFile(join(paths.run_dir, 'pending.json'), '{');
  await rm(xml);
  expect(await pendingChanges(paths)).toEqual(['domain XML']);
});
