import { mkdir, mkdtemp, rm, stat, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test, vi } from 'vitest';
import { pathsOf } from '../../src/common/paths.js';
import { pendingChanges, recordDomain } from '../../src/state/pending-changes.js';

vi.mock('node:fs/promises', async (original) => {
  const actual = await original<typeof import('node:fs/promises')>();
  return { ...actual, stat: vi.fn(actual.stat) };
});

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

test.for([
  ['<domain/>', []],
  ['<domain></domain>', ['domain XML']],
] as const)('shares a hung read of %s, and keeps the previous result', async ([content, previous]) => {
  const folder = await mkdtemp(join(tmpdir(), 'kemari-pending-'));
  onTestFinished(() => rm(folder, { recursive: true }));
  const paths = pathsOf('vm1', { KEMARI_RUN_DIR: folder });
  const xml = join(folder, 'vm1.xml');
  await mkdir(paths.run_dir);
  await writeFile(xml, '<domain/>');
  await recordDomain(paths, xml);
  await writeFile(xml, content);
  expect(await pendingChanges(paths)).toEqual(previous);

  const found = await stat(xml);
  let recover = (): void => undefined;
  const hung = new Promise<typeof found>((resolve) => (recover = resolve.bind(undefined, found)));
  vi.mocked(stat).mockClear().mockReturnValueOnce(hung);
  expect(await pendingChanges(paths)).toEqual(previous);
  expect(await pendingChanges(paths)).toEqual(previous);
  expect(stat).toHaveBeenCalledTimes(1);

  await writeFile(xml, previous.length === 0 ? '<domain></domain>' : '<domain/>');
  recover();
  expect(await pendingChanges(paths)).toEqual(previous.length === 0 ? ['domain XML'] : []);
});
