import { existsSync } from 'node:fs';
import { mkdir, mkdtemp, readFile, rm, truncate, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { execa } from 'execa';
import { expect, onTestFinished, test } from 'vitest';
import { replicatedDisks } from '../../src/config/replicated-disks.js';
import { locateStores, type DeviceStore } from '../../src/config/device-store.js';
import { checkNvram, prepareStore, summarizeStore } from '../../src/config/store-file.js';
import type { Disk } from '../../src/domain/vm.js';
import { isSharedFileSystem } from '../../src/host/mounts.js';
import { readParameters } from '../../src/pacemaker/parameters.js';

const TEMPLATE = Buffer.alloc(4096, 'template');
const BOOTABLE = Buffer.alloc(4096, '\\EFI\\debian\\shimx64.efi', 'utf16le');

async function setUp(name = 'vm1_VARS.fd') {
  const folder = await mkdtemp(join(tmpdir(), 'kemari-nvram-test-'));
  onTestFinished(() => rm(folder, { recursive: true }));
  const template = join(folder, 'template.fd');
  await writeFile(template, TEMPLATE);
  const nvram = {
    name: 'nvram',
    path: join(folder, name),
    template,
    format: 'raw',
    mode: 'replicated',
  } as const;
  return { folder, template, nvram };
}

const prepareNvram = (nvram: DeviceStore, folder: string) => prepareStore(nvram, folder, 'kemari-engine');

const parameters = (disk_mode: string) =>
  readParameters({ OCF_RESKEY_config: '/etc/kemari/vm1.xml', OCF_RESKEY_disk_mode: disk_mode });

test.each([
  ['auto', '/dev/vg/vm1', 'replicated'],
  ['shared', '/dev/vg/vm1', 'replicated'],
  ['auto', tmpdir(), 'replicated'],
  ['shared', tmpdir(), 'auto'],
  ['replicated', tmpdir(), 'replicated'],
  ['nvram:shared', '/dev/vg/vm1', 'shared'],
  ['vda:shared;nvram:replicated', tmpdir(), 'replicated'],
])('with disk_mode=%s and a disk on %s, the store is %s', async (disk_mode, path, mode) => {
  const { nvram } = await setUp('missing/vm1_VARS.fd');
  const disk = { name: 'vda', source: { kind: 'local', path }, read_only: false } as Disk;
  const [vm, values] = [{ nvram, disks: [disk] }, parameters(disk_mode)];
  expect(await locateStores(vm, values)).toMatchObject([{ mode }]);
  expect(replicatedDisks(vm, values).has('nvram')).toBe(false);
});

test('disk_mode cannot name the store of a VM that has none', () => {
  expect(() => replicatedDisks({ disks: [] }, parameters('nvram:shared'))).toThrow(/names nvram/);
});

test('network and cluster file systems are shared', () => {
  const types = ['ext4', 'nfs4', 'xfs', 'gfs2', 'fuseblk', 'fuse.glusterfs'];
  expect(types.filter(isSharedFileSystem)).toEqual(['nfs4', 'gfs2', 'fuse.glusterfs']);
});

test('a missing file is created, and stays the oldest copy after a firmware update', async () => {
  const { folder, template, nvram } = await setUp('missing/vm1_VARS.fd');
  expect(await prepareNvram(nvram, folder)).toMatchObject({ contents: 'template' });
  expect(await readFile(nvram.path)).toEqual(TEMPLATE);
  await writeFile(template, Buffer.alloc(4096, 'updated'));
  expect(await summarizeStore(nvram)).toMatchObject({ contents: 'variables' });
});

test.each([0, 4096, 8192])(
  'a blank file of %i bytes gets the template and loses its bitmap',
  async (bytes) => {
    const { folder, nvram } = await setUp();
    await writeFile(nvram.path, Buffer.alloc(bytes));
    await writeFile(join(folder, 'nvram.marks'), '');
    await prepareNvram(nvram, folder);
    expect(await readFile(nvram.path)).toEqual(TEMPLATE);
    expect(existsSync(join(folder, 'nvram.marks'))).toBe(false);
  },
);

test('a raw template is converted for a qcow2 store', async () => {
  const { folder, template, nvram } = await setUp();
  expect(await prepareNvram({ ...nvram, format: 'qcow2' }, folder)).toMatchObject({ contents: 'template' });
  const { stdout } = await execa('qemu-img', ['compare', '-f', 'qcow2', '-F', 'raw', nvram.path, template]);
  expect(stdout).toContain('identical');
});

test('a used file is kept and backed up once', async () => {
  const { folder, nvram } = await setUp();
  await writeFile(nvram.path, BOOTABLE);
  expect(await prepareNvram(nvram, folder)).toMatchObject({ contents: 'boot-entries' });
  expect(await readFile(nvram.path)).toEqual(BOOTABLE);
  await writeFile(nvram.path, Buffer.alloc(4096, 'synced'));
  await prepareNvram(nvram, folder);
  expect(await readFile(`${nvram.path}.before-kemari`)).toEqual(BOOTABLE);
});

test('validation needs the file or its template, and creates nothing', async () => {
  const { template, nvram } = await setUp();
  await checkNvram(nvram);
  expect(existsSync(nvram.path)).toBe(false);
  await expect(checkNvram({ ...nvram, path: '/dev/kemari-missing' })).rejects.toThrow(/ENOENT/);
  await rm(template);
  await expect(checkNvram(nvram)).rejects.toThrow(/no NVRAM file or template/);
  await writeFile(nvram.path, BOOTABLE);
  await checkNvram(nvram);
});

test('an unusable path or template is refused with a remedy', async () => {
  const { folder, template, nvram } = await setUp();
  await expect(prepareNvram({ ...nvram, template: undefined }, folder)).rejects.toThrow(
    /set <nvram template/,
  );
  await truncate(template, 1 << 30);
  await expect(prepareNvram(nvram, folder)).rejects.toThrow(/template.fd is not a flash image/);
  await mkdir(nvram.path);
  await expect(prepareNvram(nvram, folder)).rejects.toThrow(/VARS.fd is not a flash image/);
});
