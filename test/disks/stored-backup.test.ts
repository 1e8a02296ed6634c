import { cp, mkdtemp, open, readFile, rename, rm, symlink, truncate, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { execa } from 'execa';
import { beforeEach, expect, test } from 'vitest';
import { BackupDirectory } from '../../src/disks/backup-directory.js';
import { sha256 } from '../../src/disks/checksum.js';
import { readManifest } from '../../src/disks/manifest.js';
import { StoredBackup } from '../../src/disks/stored-backup.js';
import { releasedPath } from '../fixtures/released.js';

const RELEASED = releasedPath('0.2.0', 'backup');
/** Not a multiple of the checksum's block size. */
const BYTES = (8 << 20) + 512;
const { signal } = new AbortController();

let directory: string;
let warnings: string[];
const report = { progress: () => undefined, warn: (message: string) => warnings.push(message) };
const file = (name: string) => join(directory, name);

beforeEach(async () => {
  [directory, warnings] = [await mkdtemp(join(tmpdir(), 'kemari-backup-')), []];
  return () => rm(directory, { recursive: true });
});

async function patch(path: string, offset: number, text: string): Promise<void> {
  const handle = await open(path, 'r+');
  await handle.write(text, offset).finally(() => handle.close());
}

async function makeBackup(bytes = BYTES): Promise<void> {
  const xml = Buffer.from('<domain/>');
  const backup = await BackupDirectory.create(directory, ['vda'], xml);
  const [image = ''] = backup.partialImages;
  await writeFile(image, 'first');
  await truncate(image, bytes);
  for (const offset of [3 << 20, (3 << 20) + 8192, bytes - 4]) await patch(image, offset, 'data');
  const details = { ...(await readManifest(RELEASED)), domain_sha256: sha256(xml) };
  await backup.complete(details, new Map(), signal, report);
}

async function verify(): Promise<void> {
  const backup = await StoredBackup.open(directory);
  await backup.verify(['vda'], signal, report).finally(() => backup.close());
}

test('a backup stays valid if a copy fills its holes', async () => {
  await makeBackup();
  await verify();
  await writeFile(file('vda.img'), await readFile(file('vda.img')));
  await verify();
  expect(warnings).toEqual([]);
});

test('the checksum does not read the holes', async () => {
  // Reading 8 TiB of zeroes would take many minutes.
  await makeBackup(2 ** 43);
  await expect(verify()).resolves.toBeUndefined();
});

test.each([
  ['in data', 3 << 20, 'X'],
  ['in a hole', 6 << 20, 'X'],
  ['in the last block', BYTES - 1, 'X'],
  ['that zeroes a block', 0, '\0\0\0\0\0'],
])('damage %s is found', async (_, offset, text) => {
  await makeBackup();
  await patch(file('vda.img'), offset, text);
  await expect(verify()).rejects.toThrow('vda.img does not match its checksum');
});

test.each(['vda.img', 'domain.xml', 'backup.json'])('%s must be a regular file', async (name) => {
  await makeBackup();
  await rename(file(name), file('elsewhere'));
  await symlink('elsewhere', file(name));
  await expect(verify()).rejects.toThrow(`${name} is a symbolic link`);
  await rm(file(name));
  await execa('mkfifo', [file(name)]);
  await expect(verify()).rejects.toThrow(`${name} is not a regular file`);
});

test('a changed domain.xml causes a warning, and a huge one is refused', async () => {
  await makeBackup();
  await writeFile(file('domain.xml'), '<domain></domain>');
  await verify();
  expect(warnings).toEqual(['domain.xml has changed since the backup was made']);
  await truncate(file('domain.xml'), 2 ** 40);
  await expect(verify()).rejects.toThrow('domain.xml has more than');
});

test('a manifest that has lost a checksum is refused', async () => {
  await makeBackup();
  const text = await readFile(file('backup.json'), 'utf8');
  await writeFile(file('backup.json'), text.replace('"checksum"', '"checksun"'));
  await expect(verify()).rejects.toThrow('a checksum is missing');
});

test('a backup of release 0.2.0 is accepted with a warning', async () => {
  await cp(RELEASED, directory, { recursive: true });
  await writeFile(file('vda.img'), 'kemari\n');
  await truncate(file('vda.img'), 1 << 20);
  await verify();
  expect(warnings).toEqual([expect.stringContaining('vda.img cannot be verified')]);
});
