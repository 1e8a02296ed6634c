// Rotates and checks real backup directories.
import { randomUUID } from 'node:crypto';
import { renameSync } from 'node:fs';
import * as files from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { basename, join } from 'node:path';
import { afterEach, beforeEach, expect, test, vi } from 'vitest';
import * as durable from '../../../src/common/durable-file.js';
import { BackupDirectory } from '../../../src/disks/backup-directory.js';
import { deleteChain, removeLeftovers } from '../../../src/disks/backup-job/delete-backups.js';
import { lockDirectory } from '../../../src/disks/backup-job/directory-lock.js';
import { DAY_MS, type NextBackup } from '../../../src/disks/backup-job/retention.js';
import { rotate, type Rotation } from '../../../src/disks/backup-job/rotate.js';
import { checkAllBackups } from '../../../src/disks/check-all-backups.js';
import { imageChecksum, sha256 } from '../../../src/disks/checksum.js';
import { imageOf, readManifest, type Manifest } from '../../../src/disks/manifest.js';

vi.mock('../../../src/common/durable-file.js', { spy: true });
vi.mock('../../../src/disks/checksum.js', { spy: true });

const VM = randomUUID();
const BYTES = 1 << 16;
const XML = Buffer.from('<domain/>');
const { signal } = new AbortController();
const report = { progress: () => undefined, warn: () => undefined };

let root: string;
let parent: string;

beforeEach(async () => {
  root = await files.realpath(await files.mkdtemp(join(tmpdir(), 'kemari-rotate-')));
  parent = join(root, 'vm1');
  await files.mkdir(parent);
  vi.useFakeTimers({ toFake: ['Date'] });
});
afterEach(async () => {
  vi.useRealTimers();
  vi.resetAllMocks();
  await files.rm(root, { recursive: true });
});

async function backUp(
  directory: string,
  { base, sequence }: NextBackup,
  vm_uuid: string = VM,
): Promise<Manifest> {
  const backup = await BackupDirectory.create(directory, ['vda'], XML);
  const [below] = base === undefined ? [] : (await readManifest(base)).disks;
  if (below)
    await backup.createOverlay('vda', BYTES, {
      directory: `../${basename(base ?? '')}`,
      file: imageOf('', below),
      format: below.overlay ? 'qcow2' : 'raw',
      id: below.id ?? '',
    });
  else await files.writeFile(backup.partialImages[0] ?? '', Buffer.alloc(BYTES, 1));
  const point = { time: new Date().toISOString(), sequence, checkpoint: null, frozen_file_systems: 0 };
  const details = { resource: 'vm1', vm_uuid, node: 'n1', ...point, domain_sha256: sha256(XML) };
  return await backup.complete(details, new Map([['vda', { id: randomUUID() }]]), signal, report);
}

/** With two days, each chain has two backups, and the first chain expires in night 5. */
function night(day: number, write: Rotation['backUp'] = backUp) {
  vi.setSystemTime((day - 1) * DAY_MS);
  return rotate({ parent, vm_uuid: VM, keep_days: 2, backUp: write });
}

async function nights(last: number): Promise<void> {
  for (let day = 1; day <= last; day += 1) await night(day);
}

const nameOf = (day: number) => `1970-01-0${day}T000000Z`;
const pathOf = (day: number, file = '') => join(parent, nameOf(day), file);
const listed = async (directory = parent) => (await files.readdir(directory)).sort();
const failedChecks = async () =>
  (await checkAllBackups(root, signal, report))
    .filter((check) => 'error' in check)
    .map(({ directory }) => directory);

test('an expired chain is deleted, except for what Kemari has not written for this VM', async () => {
  vi.setSystemTime(0);
  await backUp(join(parent, 'other-vm'), { sequence: 1, base: undefined }, randomUUID());
  await backUp(join(root, 'outside'), { sequence: 1, base: undefined });
  await files.symlink('../outside', join(parent, 'link'));
  await files.mkdir(join(parent, 'foreign'));
  for (const name of ['backup.json', 'vda.img']) await files.writeFile(join(parent, 'foreign', name), '{}');
  await nights(4);
  await files.writeFile(pathOf(1, 'notes.img'), '');
  expect((await night(5)).deleted).toEqual([pathOf(2), pathOf(1)]);
  expect(await listed()).toEqual([...[1, 3, 4, 5].map(nameOf), 'foreign', 'link', 'other-vm']);
  expect(await listed(pathOf(1))).toEqual(['notes.img']);
  for (const name of ['link', 'other-vm', 'foreign'])
    expect(await listed(join(parent, name))).toContain('vda.img');
});

test('a failed backup deletes nothing, and the files of killed ones do not pile up', async () => {
  await nights(4);
  const killed = async (directory: string): Promise<never> => {
    const backup = await BackupDirectory.create(directory, ['vda'], XML);
    await files.writeFile(backup.partialImages[0] ?? '', 'data');
    throw new Error('killed');
  };
  for (const day of [6, 7]) await expect(night(day, killed)).rejects.toThrow('killed');
  expect(await listed()).toEqual(['.kemari-unfinished', ...[1, 2, 3, 4, 7].map(nameOf)]);
  await night(8);
  expect(await listed()).toEqual([3, 4, 8].map(nameOf));
});

test('a backup that was complete when its job was killed stays, and keeps its name', async () => {
  await expect(
    night(1, (...given) => backUp(...given).then(() => Promise.reject(new Error('killed')))),
  ).rejects.toThrow();
  await night(1);
  expect(await listed()).toEqual([nameOf(1), `${nameOf(1)}-2`]);
});

test.for([
  ['syncPath', 0],
  ['syncPath', 1],
  ['removeDurably', 0],
  ['removeDurably', 1],
  ['removeDurably', 4],
] as const)(
  'a deletion that ends in %s after %i calls leaves only complete backups, and is finished',
  async ([name, calls]) => {
    await nights(4);
    const original = await vi.importActual<typeof durable>('../../../src/common/durable-file.js');
    const step = vi.mocked(durable[name]);
    for (let call = 0; call < calls; call += 1) step.mockImplementationOnce(original[name]);
    step.mockRejectedValueOnce(new Error('power cut'));
    await expect(deleteChain([pathOf(2), pathOf(1)])).rejects.toThrow('power cut');
    expect(await failedChecks()).toEqual([]);
    await removeLeftovers(parent, randomUUID());
    expect(await listed()).toContain(nameOf(1));
    await night(5);
    expect(await listed()).toEqual([3, 4, 5].map(nameOf));
  },
);

test('nothing is deleted while an incremental backup has an unreadable manifest', async () => {
  await nights(4);
  await files.writeFile(pathOf(4, 'backup.json'), '{');
  await expect(night(5)).rejects.toThrow(
    /is complete, but the deletion of old backups failed: .*move it out of/,
  );
  expect(await listed()).toEqual([1, 2, 3, 4, 5].map(nameOf));
});

test('a check reads each image once, and a damaged chain does not replace the one before it', async () => {
  await nights(4);
  await files.symlink(nameOf(4), join(parent, 'latest'));
  await files.writeFile(pathOf(3, 'vda.img'), Buffer.alloc(BYTES, 2));
  vi.mocked(imageChecksum).mockClear();
  expect(await failedChecks()).toEqual([pathOf(3), pathOf(4)]);
  expect(imageChecksum).toHaveBeenCalledTimes(4);
  expect((await night(5)).deleted).toEqual([]);
});

test('a check ignores a backup that is deleted while it is read', async () => {
  await nights(3);
  vi.mocked(imageChecksum).mockImplementationOnce(() => {
    for (const day of [2, 1]) renameSync(pathOf(day, 'backup.json'), pathOf(day, 'backup.json.deleting'));
    return Promise.reject(new Error('ESTALE'));
  });
  expect(await checkAllBackups(root, signal, report)).toMatchObject([{ directory: pathOf(3), manifest: {} }]);
  expect(await listed(pathOf(1))).not.toContain('check-failed');
});

test('a check refuses a directory without backups', async () => {
  for (const directory of [root, join(root, 'missing')])
    await expect(checkAllBackups(directory, signal, report)).rejects.toThrow('has no backups');
});

test('one job at a time has the lock of a directory', async () => {
  const lock = await lockDirectory(parent);
  expect(await lockDirectory(parent)).toBeUndefined();
  await lock?.close();
  const next = await lockDirectory(parent);
  expect(next).toBeDefined();
  await next?.close();
});
