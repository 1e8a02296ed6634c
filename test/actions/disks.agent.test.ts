import { mkdir, readdir, truncate, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { execa } from 'execa';
import { expect, onTestFinished, test } from 'vitest';
import { initialState } from '../../src/state/durable-state.js';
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

test.for([
  ['has replaced its disk too', 'kemari-replaced-vm1', 'vda'],
  ['has discarded its copy', 'kemari-inconsistent-vm1', 'true'],
])('a replaced disk prevents a boot until the peer %s', async ([, attribute = '', value = '']) => {
  const host = await Host.create();
  await describeDisk(host, await image(host, 'vm1.img'));
  const folder = host.paths.state_dir;
  await mkdir(folder, { recursive: true });
  const state = {
    ...initialState('6f1c1d2e-3a4b-4c5d-8e6f-7a8b9c0d1e2f'),
    generation: 5,
    owner: 'n1',
    sync: 'clean',
  };
  await writeFile(host.paths.state, JSON.stringify(state));
  await writeFile(join(folder, 'vda.marks'), JSON.stringify({ is_replaced: true }));
  await host.setAttribute('kemari-vm1-disk', 'n2', '4:n1:outdated:secondary');
  expect(await host.run('start', { OCF_RESKEY_disk_mode: 'replicated' })).toMatchObject({ code: 0 });
  expect(await host.attribute('master-vm1')).toBe('-INFINITY');
  await host.setAttribute(attribute, 'n2', value);
  await host.awaitScore('10');
  expect(await host.attribute('kemari-replaced-vm1')).toBe('vda');
});

/** A node that has shut the guest down. Its engine reports `copy`, and its peer is absent. */
async function lastOwner(copy: string): Promise<Host> {
  const host = await Host.create();
  await describeDisk(host, await image(host, 'vm1.img'));
  await mkdir(host.paths.state_dir, { recursive: true });
  const state = initialState('6f1c1d2e-3a4b-4c5d-8e6f-7a8b9c0d1e2f');
  await writeFile(host.paths.state, JSON.stringify({ ...state, generation: 5, owner: 'n1', sync: 'clean' }));
  await writeFile(join(host.paths.state_dir, 'vda.marks'), copy);
  await host.forgetAttributes();
  expect(await host.run('start', { OCF_RESKEY_disk_mode: 'replicated' })).toMatchObject({ code: 0 });
  return host;
}

test('a disk that has gone back in time boots only when the peer has reported no newer copy', async () => {
  const host = await lastOwner(JSON.stringify({ own: 1, is_rolled_back: true }));
  expect(await host.attribute('master-vm1')).toBe('-INFINITY');
  expect(await host.attribute('kemari.points.vm1')).toContain('"is_rolled_back":true');
  await host.setAttribute('kemari-vm1-disk', 'n2', '4:n1:outdated:secondary');
  await host.awaitScore('10');
});

test('bitmaps that the engine fails to read prevent a boot, but not a stop', async () => {
  const host = await lastOwner('unreadable');
  expect(await host.attribute('master-vm1')).toBe('-INFINITY');
  expect(await host.run('stop', { OCF_RESKEY_disk_mode: 'replicated' })).toMatchObject({ code: 0 });
  expect(await host.attribute('kemari-inconsistent-vm1')).toBe('true');
  expect(await host.attribute('kemari-vm1-disk')).toBe('5:n1:clean:stopped');
  expect(await host.run('monitor', { OCF_RESKEY_disk_mode: 'replicated' })).toMatchObject({ code: 7 });
  await expect.poll(() => host.attribute('kemari-vm1-disk'), { timeout: 20_000 }).toBeUndefined();
});

test('a probe after a restart of Pacemaker reports an unfinished resync again', async () => {
  const host = await Host.create({ status: { half_copies: true } });
  await describeDisk(host, await image(host, 'vm1.img'));
  const env = { OCF_RESKEY_disk_mode: 'replicated' };
  expect(await host.run('start', env)).toMatchObject({ code: 0 });
  await expect.poll(() => host.attribute('kemari-inconsistent-vm1')).toBe('true');
  await host.forgetAttributes();
  await host.run('monitor', env);
  // Without it, `kemari invalidate --force` on the peer would take this copy for an intact one.
  await expect.poll(() => host.attribute('kemari-inconsistent-vm1'), { timeout: 10_000 }).toBe('true');
});

test('an unusable disk is reported with its name, path and remedy', async () => {
  const host = await Host.create();
  const empty = join(host.folder, 'empty.img');
  await writeFile(empty, '');
  for (const [path, why] of [
    ['/nowhere/vm1.img', 'was not found (ENOENT): attach the shared storage on this host'],
    [host.folder, 'is not a file or a block device: correct the path'],
    [empty, "is empty: copy the guest's image there, or create one with qemu-img"],
  ] as const) {
    await describeDisk(host, path);
    for (const action of ['validate-all', 'start'])
      expect(await host.run(action, { OCF_CHECK_LEVEL: '10' })).toMatchObject({
        code: 5,
        reason: `disk vda: ${path} ${why}`,
      });
  }
});

test('only a node that has never had a replicated disk is told to create it', async () => {
  const host = await Host.create();
  const path = join(host.folder, 'vm1.img');
  await describeDisk(host, path);
  const env = { OCF_RESKEY_disk_mode: 'replicated', OCF_CHECK_LEVEL: '10' };
  expect((await host.run('start', env)).reason).toContain("create a blank disk of the peer's size");
  await mkdir(host.paths.state_dir, { recursive: true });
  const state = { ...initialState('6f1c1d2e-3a4b-4c5d-8e6f-7a8b9c0d1e2f'), generation: 3, sync: 'solo' };
  await writeFile(host.paths.state, JSON.stringify(state));
  const missing = await host.run('validate-all', env);
  await writeFile(path, '');
  for (const { code, stderr } of [missing, await host.run('start', env)]) {
    expect(code).toBe(5);
    expect(stderr).toContain('check that its storage is mounted');
    expect(stderr).not.toMatch(/create|truncate/);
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
