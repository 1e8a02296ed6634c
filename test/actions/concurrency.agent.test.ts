// Concurrent actions on one resource. Each must return a correct result, and the later one determines the final state.
import { existsSync } from 'node:fs';
import { readFile } from 'node:fs/promises';
import { expect, test } from 'vitest';
import { isAlive } from '../../src/common/process-identity.js';
import { eventually } from '../fixtures/eventually.js';
import { recordedParameters } from '../../src/pacemaker/workarounds/parameter-record.js';
import { Host, type ActionResult } from '../fixtures/host.js';
import { send } from '../fixtures/send.js';

const inSync = { role: 'secondary', state: 'in-sync', generation: 2 };
const protectedPrimary = { role: 'primary', state: 'protected', generation: 2 };

async function started(status: Readonly<Record<string, unknown>>, more = {}): Promise<Host> {
  const host = await Host.create({ status, ...more });
  expect(await host.run('start')).toMatchObject({ code: 0 });
  return host;
}

const codes = (results: readonly ActionResult[]): number[] => results.map(({ code }) => code);
const times = (count: number, host: Host, action: string, env = {}): Promise<ActionResult>[] =>
  Array.from({ length: count }, () => host.run(action, env));

test('monitor never reports a failure during a stop', async () => {
  const host = await started(protectedPrimary);
  await host.awaitScore('10000');
  const recurring = { OCF_RESKEY_CRM_meta_interval: '5000', OCF_CHECK_LEVEL: '20' };
  const stopping = host.run('stop');
  const seen = codes(
    await Promise.all([...times(4, host, 'monitor'), ...times(4, host, 'monitor', recurring)]),
  );
  expect(seen.filter((code) => code !== 8 && code !== 7)).toEqual([]);
  expect(await stopping).toMatchObject({ code: 0 });
  expect(await host.run('monitor')).toMatchObject({ code: 7 });
});

test('monitor reports a guest as running during a slow shutdown', async () => {
  const host = await started(protectedPrimary, { deaf: true });
  await host.awaitScore('10000');
  const stopping = host.run('stop', { OCF_RESKEY_CRM_meta_timeout: '40000' });
  await eventually('the shutdown is requested', async () =>
    (await host.journal()).some((line) => line.includes('press-power-button')),
  );
  expect(await host.run('monitor')).toMatchObject({ code: 8 });
  expect(await host.run('monitor', { OCF_RESKEY_CRM_meta_interval: '5000' })).toMatchObject({ code: 8 });
  await host.setEngineScript({ status: { state: 'ended' } });
  expect(await stopping).toMatchObject({ code: 0 });
});

test('monitor never reports a failure during a start', async () => {
  const host = await Host.create({ status: inSync });
  const starting = host.run('start');
  const seen = codes(await Promise.all(times(6, host, 'monitor')));
  expect(seen.filter((code) => code !== 0 && code !== 7)).toEqual([]);
  expect(await starting).toMatchObject({ code: 0, reason: undefined });
  expect(await host.journal()).toEqual(['start']);
});

test('concurrent stops succeed and shut the guest down once', async () => {
  const host = await started(protectedPrimary);
  await host.awaitScore('10000');
  const { supervisor, engine, qemu } = await host.record();
  for (const result of await Promise.all(times(2, host, 'stop')))
    expect(result).toMatchObject({ code: 0, reason: undefined });
  for (const one of [supervisor, engine, qemu]) expect(one === undefined || !isAlive(one)).toBe(true);
  expect(existsSync(host.paths.run_dir)).toBe(false);
  expect((await host.journal()).filter((line) => line.includes('press-power-button'))).toHaveLength(1);
  expect(await host.state()).toMatchObject({ sync: 'clean' });
});

test('three concurrent starts launch one engine', async () => {
  const host = await Host.create({ status: inSync });
  expect(codes(await Promise.all(times(3, host, 'start')))).toEqual([0, 0, 0]);
  expect(await host.journal()).toEqual(['start']);
  const { supervisor } = await host.record();
  expect(supervisor && isAlive(supervisor)).toBe(true);
});

test('concurrent demotes perform one switchover', async () => {
  const host = await started(protectedPrimary);
  await host.awaitScore('10000');
  expect(codes(await Promise.all(times(2, host, 'demote')))).toEqual([0, 0]);
  expect((await host.journal()).filter((line) => line.includes('demote'))).toHaveLength(1);
});

test('demote completes after a supervisor crash', async () => {
  const host = await started(protectedPrimary, { mute: 'demote' });
  await host.awaitScore('10000');
  const demoting = host.run('demote');
  await eventually('the engine receives the command', async () =>
    (await host.journal()).some((line) => line.includes('demote')),
  );
  await host.setEngineScript({ status: protectedPrimary });
  send('SIGKILL', (await host.record()).supervisor);
  expect(await demoting).toMatchObject({ code: 0, reason: undefined });
  expect((await host.journal()).filter((line) => line.includes('"demote"'))).toHaveLength(2);
  expect(await host.run('monitor')).toMatchObject({ code: 0 });
});

test('a concurrent reload and demote both complete', async () => {
  const host = await started(protectedPrimary);
  await host.awaitScore('10000');
  const env = { OCF_RESKEY_sync_mode: 'interval' };
  const results = await Promise.all([host.run('demote'), host.run('reload-agent', env), host.run('monitor')]);
  expect(codes(results).slice(0, 2)).toEqual([0, 0]);
  expect([0, 8]).toContain(results[2].code);
  const journal = await host.journal();
  expect(journal.filter((line) => line.includes('"demote"'))).toHaveLength(1);
  expect(journal.filter((line) => line.includes('"interval"'))).toHaveLength(1);
});

test('stop aborts a pending promote', async () => {
  const host = await started(inSync, { mute: 'promote' });
  await host.awaitState('protected', 2);
  const { engine, qemu } = await host.record();
  const promoting = host.run('promote');
  await eventually('the engine receives promote', async () =>
    (await host.journal()).some((line) => line.includes('"promote"')),
  );
  expect(await host.run('stop')).toMatchObject({ code: 0 });
  expect((await promoting).code).not.toBe(0);
  for (const one of [engine, qemu]) expect(one === undefined || !isAlive(one)).toBe(true);
  expect(await host.attribute('master-vm1')).toBeUndefined();
});

/** The acceptable errors of a start that races with a stop. */
const RACE_ERRORS =
  /is being stopped|the supervisor exited during start-up|the supervisor was not ready within|engine and supervisor ended unexpectedly|cannot be read/;

test('start during a stop succeeds or reports the race, and a retry succeeds', async () => {
  const host = await started(inSync);
  const stopping = host.run('stop');
  const starting = await host.run('start');
  expect(await stopping).toMatchObject({ code: 0 });
  if (starting.code !== 0) {
    expect(starting.code).toBe(1);
    expect(starting.reason).toMatch(RACE_ERRORS);
  }
  expect(await host.run('start')).toMatchObject({ code: 0, reason: undefined });
  await host.awaitScore('1000');
});

test('start does not interrupt a guest shutdown', async () => {
  const host = await started(protectedPrimary, { deaf: true });
  await host.awaitScore('10000');
  const { engine } = await host.record();
  const stopping = host.run('stop');
  await eventually('the guest has been asked', async () =>
    (await host.journal()).some((line) => line.includes('press-power-button')),
  );
  const refused = await host.run('start');
  expect(refused).toMatchObject({ code: 1, reason: 'vm1 is being stopped: start it when that is done' });
  expect(engine && isAlive(engine)).toBe(true);
  await host.setEngineScript({ status: { state: 'ended' } });
  expect(await stopping).toMatchObject({ code: 0 });
  expect((await host.journal()).filter((line) => line === 'start')).toHaveLength(1);
  expect(await host.run('monitor')).toMatchObject({ code: 7 });
});

test('a concurrent demote and promote are serialized', async () => {
  const host = await started(inSync);
  await host.awaitState('protected', 2);
  await host.setEngineScript({});
  expect(codes(await Promise.all([host.run('promote'), host.run('demote')]))).toEqual([0, 0]);
  const commands = (await host.journal()).filter((line) => /"(promote|demote)"/.test(line));
  expect(commands.filter((line) => line.includes('"promote"'))).toHaveLength(1);
  const demoted = commands.at(-1)?.includes('"demote"') === true;
  expect(commands).toHaveLength(demoted ? 2 : 1);
  expect(await host.run('monitor')).toMatchObject({ code: demoted ? 0 : 8 });
});

test('promote during a start waits or returns 7', async () => {
  const host = await Host.create({ status: inSync });
  const starting = host.run('start');
  const promotions = await Promise.all(times(4, host, 'promote'));
  expect(await starting).toMatchObject({ code: 0, reason: undefined });
  for (const { code, reason } of promotions)
    if (code !== 0)
      expect([code, reason]).toEqual([7, 'vm1 does not run on this node: start it before promoting it']);
  const journal = await host.journal();
  expect(journal.filter((line) => line === 'start')).toHaveLength(1);
  const promoted = journal.filter((line) => line.includes('"promote"')).length;
  expect(promoted).toBe(promotions.some(({ code }) => code === 0) ? 1 : 0);
  expect(await host.run('monitor')).toMatchObject({ code: promoted === 1 ? 8 : 0 });
});

test('the last of several concurrent reloads is applied and saved', async () => {
  const host = await started(inSync);
  const interval = (ms: number): Promise<ActionResult> =>
    host.run('reload-agent', { OCF_RESKEY_sync_mode: 'interval', OCF_RESKEY_interval: `${ms}ms` });
  expect(codes(await Promise.all([interval(10), interval(30), interval(50)]))).toEqual([0, 0, 0]);
  const given = (await host.journal()).filter((line) => line.includes('"configure"'));
  const { tuning } = JSON.parse(given.at(-1) ?? '') as { tuning: { interval_ms: number } };
  expect(recordedParameters(host.paths.run_dir)['OCF_RESKEY_interval']).toBe(`${tuning.interval_ms}ms`);
  expect(JSON.parse(await readFile(host.paths.spec, 'utf8'))).toMatchObject({ tuning });
});
