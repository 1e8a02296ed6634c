// Pacemaker does not reload a demoted instance. Only its recurring monitor and its next promote receive the new values.
import { readFile } from 'node:fs/promises';
import { expect, test } from 'vitest';
import { Host } from '../fixtures/host.js';

const recurring = { OCF_RESKEY_CRM_meta_interval: '10000' };
const timeout = { OCF_RESKEY_CRM_meta_timeout: '60000' };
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
  ['applies a changed value after the promotion', 'strict', 'strict', ['promote', 'configure']],
  ['does not reload unchanged values', 'memory', 'memory', ['promote']],
  ['succeeds with an invalid value', 'never', 'memory', ['promote']],
])('promote %s', async (_, value, flush, expected) => {
  const host = await Host.create({ status: { role: 'secondary', state: 'in-sync', generation: 2 } });
  await host.run('start', { OCF_RESKEY_flush: 'memory' });
  await host.awaitState('protected', 2);
  await host.awaitScore('1000');
  await host.run('monitor', { ...recurring, OCF_RESKEY_flush: 'memory' });
  await host.run('monitor', { ...recurring, OCF_RESKEY_flush: value });
  expect(await host.run('promote', { OCF_RESKEY_flush: value })).toMatchObject({ code: 0 });
  expect((await commands(host)).filter((name) => ['promote', 'configure'].includes(name))).toEqual(expected);
  expect(JSON.parse(await readFile(host.paths.spec, 'utf8'))).toMatchObject({ tuning: { flush } });
});
