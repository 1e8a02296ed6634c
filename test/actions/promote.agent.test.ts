import { chmod, mkdir, readFile, rmdir, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { isAlive } from '../../src/common/process-identity.js';
import { eventually } from '../fixtures/eventually.js';
import { Host } from '../fixtures/host.js';
import { send } from '../fixtures/send.js';

test('promote replaces a hung supervisor', async () => {
  const host = await Host.create({ status: { role: 'secondary', state: 'in-sync', generation: 2 } });
  await host.run('start');
  await host.awaitState('protected', 2);
  await host.awaitScore('1000');
  const { supervisor, engine } = await host.record();
  await host.setEngineScript({});
  send('SIGSTOP', supervisor);
  expect(await host.run('promote')).toMatchObject({ code: 0, reason: undefined });
  expect(supervisor && isAlive(supervisor)).toBe(false);
  expect(engine && isAlive(engine)).toBe(true);
  expect((await host.journal()).filter((line) => line.includes('promote'))).toEqual([
    '{"command":"promote","mode":"hot","generation":3}',
  ]);
  await host.awaitScore('10000');
});

test('a promote succeeds although the CIB still names the fenced node as the DC', async () => {
  const host = await Host.create({ status: { role: 'secondary', state: 'in-sync', generation: 2 } });
  await host.run('start');
  await host.awaitState('protected', 2);
  await host.setCib('fenced', (cib) => cib.replace('dc-uuid="1"', 'dc-uuid="2"'));
  await Promise.all(['n2-is-silent', 'n1-is-dc'].map((fault) => host.setCluster(fault)));
  expect(await host.run('promote', { OCF_RESKEY_CRM_meta_timeout: '20000' })).toMatchObject({ code: 0 });
});

test('a slow promote does not kill a responsive supervisor', async () => {
  const status = { role: 'secondary', state: 'in-sync', generation: 2 };
  const host = await Host.create({ status, mute: 'promote' });
  await host.run('start');
  await host.awaitState('protected', 2);
  const { supervisor } = await host.record();
  expect((await host.run('promote', { OCF_RESKEY_CRM_meta_timeout: '12000' })).code).toBe(1);
  expect(supervisor && isAlive(supervisor)).toBe(true);
});

test.each([
  ['boots', 'is waited for until its scripts succeed', undefined, 2],
  [
    'resumes from a replica',
    'is not held up by its scripts',
    { role: 'secondary', state: 'in-sync', generation: 2 },
    0,
  ],
])('a guest that %s while its supervisor dies %s', async (_, __, status, expected) => {
  const host = await Host.create({ mute: 'promote', ...(status ? { status } : {}) });
  await host.setAttribute('kemari-vm1-disk', 'n2', '0:-:none:secondary');
  const script = join(host.folder, 'web');
  await writeFile(script, `#!/bin/sh\necho run >> ${script}.runs\n[ "$(wc -l < ${script}.runs)" -ge 2 ]\n`);
  await chmod(script, 0o755);
  const env = { OCF_RESKEY_monitor_scripts: script };
  expect(await host.run('start', env)).toMatchObject({ code: 0 });
  const promoting = host.run('promote', env);
  await eventually('the engine receives the command', async () =>
    (await host.journal()).some((line) => line.includes('promote')),
  );
  // Wait for the reply to the concurrent status request.
  await sleep(300);
  send('SIGKILL', (await host.record()).supervisor);
  await host.setEngineScript({ status: { role: 'primary', state: 'solo', generation: 3 } });
  expect(await promoting).toMatchObject({ code: 0, reason: undefined });
  const runs = await readFile(`${script}.runs`, 'utf8').catch(() => '');
  expect(runs.split('\n').length - 1).toBe(expected);
});

test('a guest that powered off before its host failed is booted again', async () => {
  const status = { role: 'secondary', state: 'in-sync', generation: 2 };
  const host = await Host.create({ status, ended: true });
  await host.run('start');
  await host.awaitScore('1000');
  expect(await host.run('promote')).toMatchObject({ code: 0, reason: undefined });
  const recurring = { OCF_RESKEY_CRM_meta_interval: '10000' };
  const reason = 'the guest has powered itself off';
  expect(await host.run('monitor', recurring)).toMatchObject({ code: 7, reason });
  await host.awaitState('clean', 3);
  // Simulate Pacemaker's recovery.
  await host.run('demote');
  await host.run('stop');
  await host.setEngineScript({ status: { role: 'secondary', state: 'empty', generation: 0 } });
  await host.run('start');
  await host.awaitScore('10');
  expect(await host.run('promote')).toMatchObject({ code: 0 });
  expect((await host.journal()).filter((line) => line.includes('"promote"'))).toEqual([
    '{"command":"promote","mode":"hot","generation":3}',
    '{"command":"promote","mode":"cold","generation":4}',
  ]);
});

test('promote fails immediately if the guest powers off during boot', async () => {
  const host = await Host.create();
  await host.setAttribute('kemari-vm1-disk', 'n2', '0:-:none:secondary');
  const env = { OCF_RESKEY_monitor_scripts: '/bin/false' };
  await host.run('start', env);
  const promoting = host.run('promote', env);
  await host.awaitScore('10000');
  await host.setEngineScript({ status: { state: 'ended' } });
  const promoted = await promoting;
  expect(promoted).toMatchObject({ code: 1 });
  expect(promoted.reason).toContain('the guest stopped during boot: the guest has powered itself off');
});

test('the guest survives a restarted supervisor that cannot write the process record', async () => {
  const host = await Host.create({ status: { role: 'primary', state: 'solo', generation: 3 } });
  await host.run('start');
  await host.awaitScore('10000');
  const { supervisor, engine } = await host.record();
  await mkdir(`${host.paths.processes}.new`);
  send('SIGKILL', supervisor);
  await eventually('it is gone', () => supervisor !== undefined && !isAlive(supervisor));
  const monitored = await host.run('monitor');
  expect(monitored).toMatchObject({ code: 8 });
  await eventually('another one answers', async () => (await host.status())['phase'] === 'running');
  expect(engine && isAlive(engine)).toBe(true);
  await rmdir(`${host.paths.processes}.new`);
});
