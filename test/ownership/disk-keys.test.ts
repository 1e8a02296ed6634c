import { link, mkdtemp, rm, symlink, writeFile } from 'node:fs/promises';
import { execa } from 'execa';
import { afterAll, beforeAll, expect, test } from 'vitest';
import type { DiskSource, RbdSource } from '../../src/domain/disk-source.js';
import { collide, keyDisks } from '../../src/ownership/disk-keys.js';

const folder = await mkdtemp('/tmp/kemari-keys-');
const config = `${folder}/ceph.conf`;
beforeAll(async () => {
  for (const name of ['a', 'b']) await writeFile(`${folder}/${name}`, '');
  await symlink('a', `${folder}/soft`);
  await link(`${folder}/a`, `${folder}/hard`);
  await writeFile(
    config,
    '[global]\n\tmon_host = [v2:127.0.0.2:3300/0,v1:127.0.0.2:6789/0] [v2:[::1]:3300/0], 127.0.0.3\n',
  );
});
afterAll(() => rm(folder, { recursive: true }));

const file = (name: string): DiskSource => ({ kind: 'local', path: `${folder}/${name}` });
const nbd = (host: string, name = ''): DiskSource => ({ kind: 'nbd', host, port: 10809, export: name });
const iscsi = (host: string, lun = 1): DiskSource => ({
  kind: 'iscsi',
  portal: { host, port: 3260 },
  target: 'iqn.2026-01.org.kemari:a',
  lun,
  initiator: host,
});
const rbd = (...hosts: string[]): RbdSource => ({
  kind: 'rbd',
  monitors: hosts.map((host) => ({ host, port: 0 })),
  pool: 'vms',
  image: 'a',
  config,
});

async function areSame(
  one: DiskSource,
  other: DiskSource,
  { node = 'n1', ...use }: { node?: string; is_shared?: boolean; read_only?: boolean } = {},
): Promise<boolean> {
  const disk = { format: 'raw', read_only: false, ...use } as const;
  const [ours, theirs] = [
    await keyDisks([{ ...disk, source: one }], 'n1'),
    await keyDisks([{ ...disk, source: other }], node),
  ];
  return ours.some((own) => theirs.some((their) => collide(own, their)));
}

test.each([
  ['a symbolic link', file('a'), file('soft'), true],
  ['a hard link', file('a'), file('hard'), true],
  ['a file that does not exist yet', file('new'), file('new'), true],
  ['another file', file('a'), file('b'), false],
  ['an NBD server by name and by address', nbd('localhost'), nbd('127.0.0.1'), true],
  ['another NBD export', nbd('localhost'), nbd('localhost', 'b'), false],
  ['another iSCSI portal', iscsi('127.0.0.1'), iscsi('127.0.0.2'), true],
  ['another iSCSI unit', iscsi('127.0.0.1'), iscsi('127.0.0.1', 2), false],
  ['overlapping Ceph monitors', rbd('127.0.0.1', '127.0.0.2'), rbd('127.0.0.2'), true],
  ['an IPv4 monitor in ceph.conf', rbd(), rbd('127.0.0.2'), true],
  ['an IPv6 monitor in ceph.conf', rbd(), rbd('::1'), true],
  ['another Ceph cluster', rbd(), rbd('127.0.0.9'), false],
  ['another RBD namespace', rbd(), { ...rbd(), namespace: 'b' }, false],
])('compares %s', async (_, one, other, expected) => {
  expect(await areSame(one, other)).toBe(expected);
});

test('recognizes a block device by its number', async (context) => {
  const { failed } = await execa('sh', ['-ec', 'mknod x b 240 17; mknod y b 240 17; mknod z b 240 18'], {
    cwd: folder,
    reject: false,
  });
  context.skip(failed, 'mknod is not permitted');
  expect([await areSame(file('x'), file('y')), await areSame(file('x'), file('z'))]).toEqual([true, false]);
});

test('only shared storage is the same on two nodes', async () => {
  expect(await areSame(file('a'), file('soft'), { node: 'n2', is_shared: true })).toBe(true);
  expect(await areSame(file('a'), file('a'), { node: 'n2' })).toBe(false);
});

test('two VMs may read one disk', async () => {
  expect(await areSame(file('a'), file('a'), { read_only: true })).toBe(false);
});
