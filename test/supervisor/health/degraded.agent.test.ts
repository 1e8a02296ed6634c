// Only recurring monitors return the degraded code. Probes and manual calls return the plain code.
import { expect, test } from 'vitest';
import { Host } from '../../fixtures/host.js';

const recurring = { OCF_RESKEY_CRM_meta_interval: '10000' };

test('the first result of a monitor is not degraded, because Pacemaker would treat it as pending', async () => {
  const host = await Host.create({ status: { role: 'primary', state: 'solo', generation: 2 } });
  await host.run('start');
  const codes = async (...envs: readonly Readonly<Record<string, string>>[]) => {
    const found: (number | undefined)[] = [];
    for (const env of envs) found.push((await host.run('monitor', env)).code);
    return found;
  };
  const other = { OCF_RESKEY_CRM_meta_interval: '31000' };
  expect(await codes(recurring, recurring, other, other)).toEqual([8, 191, 8, 191]);
  // A deep monitor does not repeat the result of a more frequent one.
  const deep = { OCF_RESKEY_CRM_meta_interval: '32000', OCF_CHECK_LEVEL: '10' };
  expect(await codes(deep, deep)).toEqual([8, 8]);
  // A manual call changes nothing. New monitors start after a probe, promote, demote or reload.
  expect(await codes({ OCF_RESKEY_CRM_meta_on_node: '' }, recurring)).toEqual([8, 191]);
  expect(await codes({}, recurring, recurring)).toEqual([8, 8, 191]);
  await host.setEngineScript({ demoted: 'parked' });
  expect(await host.run('demote')).toMatchObject({ code: 0 });
  expect(await host.run('promote')).toMatchObject({ code: 0 });
  expect(await codes(recurring, recurring)).toEqual([8, 191]);
  expect(await host.run('reload-agent')).toMatchObject({ code: 0 });
  expect(await codes(recurring, recurring)).toEqual([8, 191]);
});
