import { existsSync } from 'node:fs';
import { mkdir, mkdtemp, readdir, rm, symlink } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { basename, join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { whyMemoryIsShort, whyStorageIsUnfit, type StorageEvidence } from '../../src/trial/decide-host.js';
import { ownFolder, removeAbandoned, withFolder } from '../../src/trial/folder.js';

const GIB = 2 ** 30;
const FIT: StorageEvidence = {
  ...{ storage: '/srv/trials', backup: '/srv/trial', cluster_mounts: ['/srv/t'] },
  ...{ free_bytes: 11 * GIB, disk_bytes: 10 * GIB },
};

test('storage outside the backup and the cluster fits if 1 GiB remains', () => {
  expect(whyStorageIsUnfit(FIT)).toBeUndefined();
});

test.for<[Partial<StorageEvidence>, string]>([
  [{ free_bytes: undefined }, 'does not exist'],
  [{ free_bytes: 11 * GIB - 1 }, 'needs 11 GiB in /srv/trials'],
  [{ backup: '/srv/trials' }, 'is part of the backup'],
  [{ cluster_mounts: ['/srv'] }, 'from unmounting /srv'],
])('storage with %j is refused', ([change, reason]) => {
  expect(whyStorageIsUnfit({ ...FIT, ...change })).toContain(reason);
});

test('a trial VM leaves 1 GiB of memory to the other VMs', () => {
  expect(whyMemoryIsShort(4096, 5632)).toBeUndefined();
  expect(whyMemoryIsShort(4096, 5631)).toContain('needs 5632 MiB');
});

async function parentFolder(): Promise<string> {
  const parent = await mkdtemp(join(tmpdir(), 'kemari-folders-'));
  onTestFinished(() => rm(parent, { recursive: true }));
  return parent;
}

test('only the directories of ended trials on this host count as abandoned', async () => {
  const parent = await parentFolder();
  const others = [
    basename(ownFolder(parent, 'trial-n1')),
    'trial-n1-2-1-99999999999',
    'trial-n2-1-99999999999',
  ];
  for (const name of [...others, 'trial-n1-1-99999999999']) await mkdir(join(parent, name));
  await symlink(parent, join(parent, 'trial-n1-2-99999999999'));
  await removeAbandoned(parent, 'trial-n1');
  expect((await readdir(parent)).sort()).toEqual([...others, 'trial-n1-2-99999999999'].sort());
});

test('a failure removes the directory', async () => {
  const folder = ownFolder(await parentFolder(), 'trial');
  const work = () => Promise.reject(new Error(`exists: ${existsSync(folder)}`));
  await expect(withFolder(folder, work)).rejects.toThrow('exists: true');
  expect(existsSync(folder)).toBe(false);
});
