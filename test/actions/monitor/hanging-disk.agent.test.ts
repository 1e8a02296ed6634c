// The disk that holds /var/lib/kemari hangs while the guest keeps running.
import { existsSync } from 'node:fs';
import { rm } from 'node:fs/promises';
import { execa } from 'execa';
import { expect, test } from 'vitest';
import { killAndWait } from '../../../src/common/process-identity.js';
import { eventually } from '../../fixtures/eventually.js';
import { Host } from '../../fixtures/host.js';

const recurring = { OCF_RESKEY_CRM_meta_interval: '5000', OCF_RESKEY_CRM_meta_timeout: '20000' };
const peer = { connected: true, silent: false, node: 'n2', engine_id: null, connections: 1 };

test('monitor succeeds while a restarted supervisor is blocked on state.json', async () => {
  const host = await Host.create({ status: { role: 'primary', state: 'protected', generation: 2, peer } });
  expect(await host.run('start')).toMatchObject({ code: 0 });
  const { supervisor } = await host.record();
  if (!supervisor) throw new Error('there is no supervisor');
  // Opening a FIFO without a writer blocks forever.
  await rm(host.paths.state);
  await execa('mkfifo', [host.paths.state]);
  await killAndWait([supervisor]);
  const expectHealthy = async (env: Record<string, string>) => {
    expect(await host.run('monitor', env)).toMatchObject({ code: 8, reason: undefined });
  };
  await expectHealthy(recurring);
  await eventually('the next supervisor answers', async () => {
    const { supervisor: next } = await host.record();
    return next?.pid !== supervisor.pid && existsSync(host.paths.supervisor_socket);
  });
  for (const env of [recurring, recurring, {}]) await expectHealthy(env);
  await rm(host.paths.state);
  expect(await host.run('stop', { OCF_RESKEY_CRM_meta_timeout: '30000' })).toMatchObject({ code: 0 });
});
