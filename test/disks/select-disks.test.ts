import { expect, test } from 'vitest';
import { namesOf, selectDisks } from '../../src/disks/select-disks.js';

const BACKUP = { vm_uuid: 'a', disks: ['vda', 'vdr', 'nvram', 'tpm'].map((name) => ({ name, bytes: 1 })) };
const SAME = ['vda', 'vdr', 'nvram', 'tpm'];
const GROWN = ['vda', 'vdb', 'vdr', 'nvram', 'tpm'];

function select(names: string[], selected: string[], { uuid = 'a', force = false, directory = '/b' } = {}) {
  const disks = names.map((name) => ({ name, read_only: name === 'vdr' }));
  const result = selectDisks(BACKUP, { resource: 'vm1', uuid, disks }, { directory, selected, force });
  return 'reason' in result ? result.reason : [namesOf(result.restored), namesOf(result.kept)];
}

test('without --disk, a restore writes all writable disks', () => {
  expect(select(SAME.toReversed(), [])).toEqual([['tpm', 'nvram', 'vda'], []]);
});

test('--disk keeps the other disks, the UEFI variables and the TPM state', () => {
  expect(select(GROWN, ['vda', 'vda'])).toEqual([['vda'], ['vdb', 'nvram', 'tpm']]);
  expect(select(GROWN, ['tpm', 'vda'])).toEqual([
    ['vda', 'tpm'],
    ['vdb', 'nvram'],
  ]);
});

test('--force accepts the backup of another VM', () => {
  expect(select(SAME, ['vda'], { uuid: 'b' })).toMatch(/belongs to VM a/);
  expect(select(SAME, [], { uuid: 'b', force: true })).toEqual(select(SAME, []));
});

test.for([
  [GROWN, '--disk vda --disk nvram --disk tpm'],
  [['vda'], '--disk vda'],
] as const)('the refusal for the disks %j prints a command that works', ([names, options]) => {
  const given = { uuid: 'b', force: true, directory: '/my backup' };
  expect(select([...names], [], given)).toContain(`run: kemari restore vm1 '/my backup' ${options} --force`);
  expect(select([...names], options.split(/ ?--disk /).slice(1), given)).toBeInstanceOf(Array);
});

test.for([
  [GROWN, 'vdc', 'vm1 has no disk "vdc": give --disk one of vda, nvram, tpm'],
  [GROWN, '', 'vm1 has no disk ""'],
  [GROWN, 'vdb', 'the backup has no disk vdb'],
  [GROWN, 'vdr', 'the disk vdr is read-only'],
  [['sda'], 'sda', "install the backup's domain.xml"],
] as const)('a VM with %j refuses --disk "%s"', ([names, name, reason]) => {
  expect(select([...names], [name])).toContain(reason);
});
