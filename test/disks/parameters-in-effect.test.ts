import { mkdir, mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { pathsOf } from '../../src/common/paths.js';
import { parametersInEffect } from '../../src/disks/parameters-in-effect.js';
import { writeSettingsRecord } from '../../src/state/settings-record.js';

test('a disk command ignores the values that the running instance has rejected or deferred', async () => {
  const directory = await mkdtemp(join(tmpdir(), 'kemari-parameters-'));
  onTestFinished(() => rm(directory, { recursive: true }));
  const paths = pathsOf('vm1', { KEMARI_RUN_DIR: directory });
  const env = { OCF_RESKEY_config: '/new.xml', OCF_RESKEY_log_level: 'lowd', OCF_RESKEY_flush: 'memory' };
  expect(await parametersInEffect(paths, env, undefined)).toMatchObject({ config: '/new.xml' });

  await mkdir(paths.run_dir);
  await writeSettingsRecord(paths.run_dir, {
    values: { config: '/old.xml', flush: 'memory' },
    rejected: { log_level: 'invalid' },
    pending: ['config'],
    ends: { listen: { address: '127.0.0.1', port: 7900 }, peers: [] },
  });
  const expected = { config: '/old.xml', log_level: '', flush: 'memory' };
  expect(await parametersInEffect(paths, env, undefined)).toEqual(expected);
});
