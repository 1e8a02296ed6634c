import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { execa } from 'execa';
import { expect, onTestFinished, test } from 'vitest';
import { replicatedDisks, inspectDiskReplicas } from '../../src/config/replicated-disks.js';
import type { Disk } from '../../src/domain/vm.js';
import { readParameters } from '../../src/pacemaker/parameters.js';

const disk = (name: string, change: Partial<Disk> = {}): Disk => ({
  ...{ name, source: { kind: 'local', path: `/srv/${name}` }, format: 'raw', read_only: false },
  ...{ serial: undefined, boot_order: undefined },
  ...change,
});
const disks = [disk('vda'), disk('vdb'), disk('vdc', { read_only: true })];
const copiedWith = (disk_mode: string, boot_elsewhere = 'false') =>
  replicatedDisks(
    { disks },
    readParameters({
      OCF_RESKEY_config: '/etc/kemari/vm1.xml',
      OCF_RESKEY_disk_mode: disk_mode,
      OCF_RESKEY_boot_elsewhere: boot_elsewhere,
    }),
  );

test.each([
  ['', []],
  ['shared', []],
  ['replicated', ['vda', 'vdb']],
  ['vdb:replicated', ['vdb']],
  ['vda:replicated;vdb:shared', ['vda']],
  ['vda:replicated, vdc:replicated', ['vda']],
])('disk_mode="%s" replicates %j, but never the read-only disk', (mode, names) => {
  expect([...copiedWith(mode)]).toEqual(names);
});

test.each([
  ['mirrored', /^parameter disk_mode must be one of auto, shared, replicated/],
  ['vda:mirrored', /^parameter disk_mode must be shared, replicated, or disks and their modes/],
  ['vda:shared vda:replicated', /^parameter disk_mode names vda twice/],
  ['vdx:replicated', /^parameter disk_mode names vdx, and \/etc\/kemari\/vm1.xml has vda, vdb, vdc/],
])('disk_mode="%s" is refused', (mode, why) => {
  expect(() => copiedWith(mode)).toThrow(why);
});

test('boot_elsewhere is rejected with a replicated disk', () => {
  expect(() => copiedWith('vdb:replicated', 'true')).toThrow(/^boot_elsewhere=true .* old copy of vdb/);
  expect(copiedWith('vdc:replicated', 'true').size).toBe(0);
});

test('disk replicas are blank if all start with zeros', async () => {
  const folder = await mkdtemp(join(tmpdir(), 'kemari-disks-'));
  onTestFinished(() => rm(folder, { recursive: true }));
  const [first, second] = [join(folder, 'a'), join(folder, 'b')];
  for (const path of [first, second]) await writeFile(path, Buffer.alloc(2 << 20));
  const both = {
    disks: [
      disk('vda', { source: { kind: 'local', path: first } }),
      disk('vdb', { source: { kind: 'local', path: second } }),
    ],
  };
  expect(await inspectDiskReplicas(both, new Set(['vda', 'vdb']))).toBe('blank');
  expect(await inspectDiskReplicas(both, new Set())).toBe('none');
  const content = Buffer.alloc(2 << 20);
  content[65_600] = 1;
  await writeFile(second, content);
  expect(await inspectDiskReplicas(both, new Set(['vda', 'vdb']))).toBe('written');
  expect(await inspectDiskReplicas(both, new Set(['vda']))).toBe('blank');
});

test('an image is blank until something is written to its beginning', async () => {
  const folder = await mkdtemp(join(tmpdir(), 'kemari-disks-'));
  onTestFinished(() => rm(folder, { recursive: true }));
  const path = join(folder, 'a.qcow2');
  await execa('qemu-img', ['create', '-q', '-f', 'qcow2', path, '8M']);
  const image = { disks: [disk('vda', { source: { kind: 'local', path }, format: 'qcow2' })] };
  expect(await inspectDiskReplicas(image, new Set(['vda']))).toBe('blank');
  await execa('qemu-io', ['-c', 'write -P 1 64k 4k', path]);
  expect(await inspectDiskReplicas(image, new Set(['vda']))).toBe('written');
});
