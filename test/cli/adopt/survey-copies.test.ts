import { mkdtemp, rm, symlink, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { removableIn } from '../../../src/cli/adopt/survey-copies.js';
import { DISK, VM, XML } from './reports.js';
import { readDomain } from '../../fixtures/read-domain.js';

test('a release keeps a disk in the state directory, also behind a symbolic link', async () => {
  const folder = await mkdtemp(join(tmpdir(), 'kemari-release-'));
  const link = `${folder}.img`;
  onTestFinished(() => rm(folder, { recursive: true }).then(() => rm(link)));
  for (const name of ['state.json', 'disk.img']) await writeFile(join(folder, name), '');
  await symlink(join(folder, 'disk.img'), link);
  expect(await removableIn(folder, VM)).toEqual([folder]);
  for (const path of [join(folder, 'disk.img'), link])
    expect(await removableIn(folder, readDomain(XML.replace(DISK, path), 'vm1.xml'))).toEqual([
      join(folder, 'state.json'),
    ]);
});
