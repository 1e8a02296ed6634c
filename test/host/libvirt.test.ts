import { mkdir, mkdtemp, rm, symlink, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { findDefinedDomain } from '../../src/host/libvirt.js';
import { least } from '../domain/domains.js';

test('a defined domain is found by its UUID or its name', async () => {
  const root = await mkdtemp(join(tmpdir(), 'kemari-libvirt-'));
  onTestFinished(() => rm(root, { recursive: true }));
  const renamed = { name: 'db', uuid: '6f1c1d2e-3a4b-4c5d-8e6f-7a8b9c0d1e2f' };
  expect(await findDefinedDomain(root, renamed)).toBeUndefined();
  const directory = join(root, 'etc/libvirt/qemu');
  const file = join(directory, 'vm1.xml');
  await mkdir(join(directory, 'autostart'), { recursive: true });
  await writeFile(join(directory, 'broken.xml'), '<');
  await writeFile(file, least);
  expect(await findDefinedDomain(root, renamed)).toEqual({ name: 'vm1', file, autostarts: false });
  await symlink(file, join(directory, 'autostart/vm1.xml'));
  expect(await findDefinedDomain(root, { name: 'vm1', uuid: 'other' })).toMatchObject({ autostarts: true });
  expect(await findDefinedDomain(root, { name: 'db', uuid: 'other' })).toBeUndefined();
});
