import { mkdir, readdir, truncate, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { execa } from 'execa';
import { expect, onTestFinished, test } from 'vitest';
import { Host } from '../fixtures/host.js';

const MIB = 1 << 20;

async function describeDisk(host: Host, path: string, inside = ''): Promise<void> {
  const source = `<source file='${path}'/><target dev='vda' bus='virtio'/>`;
  await host.writeDomain({ devices: `<disk type='file' device='disk'>${source}${inside}</disk>` });
}

async function image(host: Host, name: string): Promise<string> {
  const path = join(host.folder, name);
  await writeFile(path, '');
  await truncate(path, MIB);
  return path;
}

test('a VM with a disk validates and starts', async () => {
  const host = await Host.create();
  await describeDisk(host, await image(host, 'vm1.img'));
  expect(await host.run('validate-all', { OCF_CHECK_LEVEL: '10' })).toMatchObject({ code: 0 });
  expect(await host.run('start')).toMatchObject({ code: 0 });
});

test('start deletes the dirty bitmap of a disk that is no longer replicated', async () => {
  const host = await Host.create();
  await describeDisk(host, await image(host, 'vm1.img'));
  const folder = join(host.folder, 'state/vm1');
  await mkdir(folder, { recursive: true });
  await writeFile(join(folder, 'vda.marks'), '');
  expect(await host.run('start')).toMatchObject({ code: 0 });
  expect(await readdir(folder)).not.toContain('vda.marks');
});

test('an unusable disk is reported with its name, path and remedy', async () => {
  const host = await Host.create();
  const empty = join(host.folder, 'empty.img');
  await writeFile(empty, '');
  for (const [path, why] of [
    ['/nowhere/vm1.img', 'was not found (ENOENT): attach the shared storage on this host'],
    [host.folder, 'is not a file or a block device: correct the path'],
    [empty, `is empty: set its size (truncate -s 10G ${empty})`],
  ] as const) {
    await describeDisk(host, path);
    for (const action of ['validate-all', 'start'])
      expect(await host.run(action, { OCF_CHECK_LEVEL: '10' })).toMatchObject({
        code: 5,
        reason: `disk vda: ${path} ${why}`,
      });
  }
});

test('a locally mounted disk is rejected unless it is read-only', async () => {
  const host = await Host.create();
  const path = await image(host, 'vm1.img');
  const folder = join(host.folder, 'mounted');
  await mkdir(folder);
  await execa('/sbin/mkfs.ext4', ['-q', path]);
  await execa('mount', ['--options', 'loop', path, folder]);
  onTestFinished(async () => {
    await execa('umount', [folder]);
  });
  const level10 = { OCF_CHECK_LEVEL: '10', PATH: `${host.env['PATH'] ?? ''}:/usr/sbin:/sbin` };
  await describeDisk(host, path);
  const refused = await host.run('validate-all', level10);
  expect(refused.reason).toContain(`is mounted on this host: unmount ${folder}`);
  await describeDisk(host, path, '<readonly/>');
  expect(await host.run('validate-all', level10)).toMatchObject({ code: 0 });
});
