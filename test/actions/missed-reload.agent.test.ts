// Pacemaker does not reload a demoted instance. Only its recurring monitor and its next promote receive the new values.
import { readFile } from 'node:fs/promises';
import { expect, test } from 'vitest';
import { eventually } from '../fixtures/eventually.js';
import { Host } from '../fixtures/host.js';

const recurring = { OCF_RESKEY_CRM_meta_interval: '10000' };
const timeout = { OCF_RESKEY_CRM_meta_timeout: '60000' };
const WAIT = { timeout: 30_000 };
const force = { OCF_RESKEY_force_stop: 'true' };

async function commands(host: Host): Promise<string[]> {
  const lines = (await host.journal()).filter((line) => line.startsWith('{'));
  return lines.map((line) => (JSON.parse(line) as { command: string }).command);
}

async function primary(): Promise<Host> {
  const host = await Host.create({ status: { role: 'primary', state: 'protected', generation: 2 } });
  await host.run('start');
  await host.awaitScore('10000');
  return host;
}

test.each([
  ['a new shutdown_mode', {}, { OCF_RESKEY_shutdown_mode: 'agent' }, 'agent-shutdown'],
  ['the removal of force_stop', force, {}, 'press-power-button'],
])('stop honours %s that only the monitor received', async (_, stale, current, command) => {
  const host = await primary();
  await host.run('monitor', { ...recurring, ...current });
  expect(await host.run('stop', { ...timeout, ...stale })).toMatchObject({ code: 0 });
  expect(await commands(host)).toContain(command);
});

test('a reload replaces the values of an earlier monitor', async () => {
  const host = await primary();
  await host.run('monitor', { ...recurring, ...force });
  await host.run('reload-agent');
  expect(await host.run('stop', timeout)).toMatchObject({ code: 0 });
  expect(await commands(host)).toContain('press-power-button');
});

test.each([
  ['a changed value', 'strict', 'strict', 1],
  ['no unchanged value', 'memory', 'memory', 0],
  ['no invalid value', 'never', 'memory', 0],
])('after a promote, the engine receives %s', async (_, value, flush, changes) => {
  const host = await Host.create({ status: { role: 'secondary', state: 'in-sync', generation: 2 } });
  await host.run('start', { OCF_RESKEY_flush: 'memory' });
  await host.awaitState('protected', 2);
  await host.awaitScore('1000');
  await host.run('monitor', { ...recurring, OCF_RESKEY_flush: 'memory' });
  expect(await host.run('promote', { OCF_RESKEY_flush: value })).toMatchObject({ code: 0 });
  await expect
    .poll(async (): Promise<unknown> => JSON.parse(await readFile(host.paths.spec, 'utf8')), WAIT)
    .toMatchObject({ tuning: { flush } });
  // A reload waits until the supervisor has examined the value.
  await host.run('reload-agent', { OCF_RESKEY_flush: value });
  expect((await commands(host)).filter((name) => name === 'configure')).toHaveLength(changes);
});

test('a secondary applies a value that only the monitor received', async () => {
  const host = await Host.create({ status: { role: 'secondary', state: 'in-sync', generation: 2 } });
  await host.run('start');
  await host.run('monitor', { ...recurring, OCF_RESKEY_ack_timeout: '9s' });
  await eventually('the new limit', async () =>
    (await host.journal()).some((line) => line.includes('"ack_timeout_ms":9000')),
  );
});
