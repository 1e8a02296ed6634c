import { randomUUID } from 'node:crypto';
import {
  cp,
  mkdtemp,
  open,
  readFile,
  readdir,
  realpath,
  rename,
  rm,
  symlink,
  truncate,
  writeFile,
} from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { execa } from 'execa';
import { beforeAll, beforeEach, expect, test } from 'vitest';
import { closeBase, selectBase } from '../../src/disks/backup-base.js';
import { BackupDirectory } from '../../src/disks/backup-directory.js';
import { checkBackup } from '../../src/disks/check-backup.js';
import { sha256 } from '../../src/disks/checksum.js';
import { readManifest } from '../../src/disks/manifest.js';
import { StoredBackup } from '../../src/disks/stored-backup.js';
import { releasedPath } from '../fixtures/released.js';

const MIB = 1 << 20;
const [VM, A, B, C] = [randomUUID(), randomUUID(), randomUUID(), randomUUID()];
const { signal } = new AbortController();

let root: string;
let warnings: string[];
const report = { progress: () => undefined, warn: (message: string) => warnings.push(message) };
const path = (name: string) => join(root, name);

/** Writes backup `number`, in which MiB `number` of the disk begins with that byte. The disk grows with each backup. */
async function makeBackup(
  name: string,
  number: number,
  id: string,
  base?: readonly [name: string, id: string],
) {
  const [xml, bytes] = [Buffer.from('<domain/>'), (number + 1) * MIB];
  const backup = await BackupDirectory.create(path(name), ['vda'], xml);
  if (base) {
    const [file, format] =
      base[0] === 'a' ? (['vda.img', 'raw'] as const) : (['vda.qcow2', 'qcow2'] as const);
    await backup.createOverlay('vda', bytes, { directory: `../${base[0]}`, file, format, id: base[1] });
  }
  const [image = ''] = backup.partialImages;
  if (!base) await writeFile(image, Buffer.alloc(bytes));
  await execa('qemu-io', ['-f', base ? 'qcow2' : 'raw', '-c', `write -P ${number} ${number}M 512`, image]);
  const point = { time: new Date(number).toISOString(), checkpoint: null, frozen_file_systems: 0 };
  const details = { resource: 'vm1', vm_uuid: VM, node: 'n1', ...point, domain_sha256: sha256(xml) };
  await backup.complete(details, new Map([['vda', { id }]]), signal, report);
}

let template: string;

beforeAll(async () => {
  root = template = await mkdtemp(join(tmpdir(), 'kemari-chain-'));
  await makeBackup('a', 1, A);
  await makeBackup('b', 2, B, ['a', A]);
  await makeBackup('c', 3, C, ['b', B]);
  return () => rm(template, { recursive: true });
});

beforeEach(async () => {
  [root, warnings] = [await realpath(await mkdtemp(join(tmpdir(), 'kemari-chain-'))), []];
  await cp(template, root, { recursive: true });
  return () => rm(root, { recursive: true });
});

async function patch(name: string, offset: number, text: string): Promise<void> {
  const handle = await open(path(name), 'r+');
  await handle.write(text, offset).finally(() => handle.close());
}

/** Returns the first byte of each MiB of the restored disk. */
async function restored(): Promise<(number | undefined)[]> {
  const backup = await StoredBackup.open(path('c'));
  try {
    await backup.verify(['vda'], signal, report);
    await execa('qemu-img', ['convert', backup.image('vda').source, path('flat')]);
    const flat = await readFile(path('flat'));
    return Array.from({ length: flat.length / MIB }, (_, at) => flat[at * MIB]);
  } finally {
    await backup.close();
  }
}

test('a chain is restored, and only its overlays have the version that release 0.2.0 refuses', async () => {
  expect(await restored()).toEqual([0, 1, 2, 3]);
  await execa('qemu-img', ['compare', path('c/vda.qcow2'), path('flat')]);
  expect(await readManifest(path('a'))).toMatchObject({ version: 1 });
  expect(await readManifest(path('c'))).toMatchObject({ version: 2, base: '../b' });
});

test.for(['0.3.0', '0.4.0', '0.5.0', '0.6.0', '0.7.0', '0.8.0'] as const)(
  'a chain of release %s is restored',
  async (release) => {
    await execa('tar', ['-xzf', releasedPath(release, 'backups.tar.gz'), '-C', root]);
    for (const name of ['full', 'incremental'])
      expect(await readManifest(path(name))).toEqual(
        JSON.parse(await readFile(path(`${name}/backup.json`), 'utf8')),
      );
    const backup = await StoredBackup.open(path('incremental'));
    try {
      await backup.verify(['vda', 'tpm'], signal, report);
      for (const disk of ['vda', 'tpm'])
        await execa('qemu-img', ['convert', backup.image(disk).source, path(disk)]);
    } finally {
      await backup.close();
    }
    expect(warnings).toEqual([]);
    expect(sha256(await readFile(path('vda')))).toBe(
      'a42f96542940f3160fc913cbc199d0b146e5d1ba4af114af0ec47a50108cd48b',
    );
    await execa('qemu-img', ['compare', path('incremental/tpm.qcow2'), path('tpm')]);
  },
);

test.each<[string, () => Promise<unknown>]>([
  ['a/vda.img does not match its checksum', () => patch('a/vda.img', 7, 'X')],
  ['b/vda.qcow2 does not match its checksum', () => patch('b/vda.qcow2', 1000, 'X')],
  ['b/vda.qcow2 has 1048576 bytes instead of', () => truncate(path('b/vda.qcow2'), MIB)],
  // The bit of an external data file.
  ['b/vda.qcow2 has an unexpected qcow2 header', () => patch('b/vda.qcow2', 79, '\x04')],
  ['a/vda.img is missing', () => rm(path('a/vda.img'))],
  ['c needs that backup', () => rm(path('b'), { recursive: true })],
  [
    'a is not the backup that',
    () => rm(path('a'), { recursive: true }).then(() => makeBackup('a', 1, randomUUID())),
  ],
  [
    'a/vda.img is a symbolic link',
    () => rename(path('a/vda.img'), path('x')).then(() => symlink('../x', path('a/vda.img'))),
  ],
  [
    'needs more than 64 images',
    async () => {
      const text = await readFile(path('b/backup.json'), 'utf8');
      await writeFile(path('b/backup.json'), text.replace('../a', '../b').replace(A, B));
    },
  ],
])('a restore refuses a chain in which %s', async (message, damage) => {
  await damage();
  await expect(restored()).rejects.toThrow(message);
});

async function baseFor(ids: string[], base?: string, vm_uuid: string = VM): Promise<string | undefined> {
  const query = { vm_uuid, directory: path('new'), base, recorded: new Map([['vda', ids]]) };
  const found = await selectBase(query, report);
  await closeBase(found);
  return found?.directory;
}

test('the base is the newest backup that is recorded and complete', async () => {
  await symlink('c', path('0-latest'));
  expect(await baseFor([A, B, C])).toBe(path('c'));
  expect(await baseFor([A, B])).toBe(path('b'));
  expect(await baseFor([A, B, C], path('a'))).toBe(path('a'));
  expect(warnings).toEqual([]);
  await rm(path('b/backup.json'));
  expect(await baseFor([A, B, C])).toBe(path('a'));
  expect(warnings.join()).toContain(`skipping the backup ${path('c')}`);
});

test('without a base, a warning gives the reason', async () => {
  expect(await baseFor([])).toBeUndefined();
  expect(await baseFor([A], path('b'))).toBeUndefined();
  expect(await baseFor([A], undefined, randomUUID())).toBeUndefined();
  expect(warnings).toEqual([
    `the change record since ${path('c')} was lost: making a full backup`,
    `the change record since ${path('b')} was lost: making a full backup`,
    expect.stringContaining('has no usable earlier backup'),
  ]);
});

test('a named base must be a complete backup of the VM', async () => {
  await expect(baseFor([A], path('a'), randomUUID())).rejects.toThrow('give --base a backup of this VM');
  await expect(baseFor([A], root)).rejects.toThrow('is not a complete backup');
});

const baseForNext = async (base?: string) => {
  const recorded = new Map([['vda', [A, B, C]]]);
  const found = await selectBase({ vm_uuid: VM, directory: path('d'), base, recorded }, report);
  await closeBase(found);
  return found?.directory;
};

test('a passed check leaves the backup as the next base', async () => {
  expect(await checkBackup(path('c'), signal, report)).toMatchObject({ resource: 'vm1', base: '../b' });
  expect([await baseForNext(), warnings]).toEqual([path('c'), []]);
});

test.for(['a', 'b', 'c'])(
  'after the check of %s has found a damaged base, the next backup is full',
  async (name) => {
    await patch('a/vda.img', MIB, 'bad');
    expect(await baseForNext()).toBe(path('c'));
    for (let run = 0; run < 2; run += 1)
      await expect(checkBackup(path(name), signal, report)).rejects.toThrow(
        `${path('a/vda.img')} does not match its checksum`,
      );
    expect([await baseForNext(), await baseForNext(path('b'))]).toEqual([undefined, undefined]);
    expect(warnings).toEqual(Array(2).fill(expect.stringMatching(/has failed: making a full backup$/)));
  },
);

test('after a check has found an image missing, no older backup becomes the base', async () => {
  await rm(path('c/vda.qcow2'));
  await expect(checkBackup(path('c'), signal, report)).rejects.toThrow('is missing');
  expect(await baseForNext()).toBeUndefined();
});

test('a cancelled check, and one of a directory without a backup, mark nothing', async () => {
  await expect(checkBackup(path('c'), AbortSignal.abort(), report)).rejects.toThrow('cancelled');
  await expect(checkBackup(root, signal, report)).rejects.toThrow('is not a complete backup');
  expect((await readdir(root, { recursive: true })).filter((name) => name.endsWith('check-failed'))).toEqual(
    [],
  );
});

test('a check fails if the domain XML is missing or has changed', async () => {
  const manifest = JSON.parse(await readFile(path('c/backup.json'), 'utf8')) as object;
  await writeFile(path('c/backup.json'), JSON.stringify({ ...manifest, domain_sha256: '0'.repeat(64) }));
  await writeFile(path('c/domain.xml'), '<domain/>');
  await expect(checkBackup(path('c'), signal, report)).rejects.toThrow(
    'domain.xml is missing or has changed',
  );
  await rm(path('c/domain.xml'));
  await expect(checkBackup(path('c'), signal, report)).rejects.toThrow(
    'domain.xml is missing or has changed',
  );
});
