import { readFile, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { killAndWait } from '../../src/common/process-identity.js';
import { Host } from '../fixtures/host.js';

const inSync = { role: 'secondary', state: 'in-sync', generation: 2 };
const other = {
  OCF_RESKEY_sync_mode: 'interval',
  OCF_RESKEY_interval: '10ms',
  OCF_RESKEY_log_level: 'debug',
};
const tuning = {
  sync_mode: 'interval',
  commit: 'pipelined',
  interval_ms: 10,
  latency_budget_ms: 5,
  paused_max_percent: 75,
  compression: 'auto',
  freeze_timeout_ms: 60_000,
  flush: 'strict',
  resync_mib_per_s: 0,
};

test('reload applies new values to the engine and saves them', async () => {
  const host = await Host.create({ status: inSync });
  expect(await host.run('reload-agent', other)).toMatchObject({ code: 7 });
  expect(await host.run('start')).toMatchObject({ code: 0 });
  const before = await host.record();
  expect(await host.run('reload-agent', other)).toMatchObject({ code: 0, reason: undefined });
  const given = (await host.journal()).filter((line) => /configure|log-level/.test(line));
  expect(given.map((line) => JSON.parse(line) as unknown)).toEqual([
    { command: 'configure', tuning },
    { command: 'log-level', level: 'debug' },
  ]);
  // No process restarted. QEMU may be added to the record after `start` returns.
  expect(await host.record()).toMatchObject(before);
  expect(JSON.parse(await readFile(host.paths.spec, 'utf8'))).toMatchObject({ tuning });
  expect(JSON.parse(await readFile(host.paths.launch, 'utf8'))).toMatchObject({ log_level: 'debug' });
});

test('a reload names references only to turn them off or on again', async () => {
  const host = await Host.create({ status: inSync });
  await host.run('start');
  for (const more of [{}, { OCF_RESKEY_references: 'false' }, {}])
    expect(await host.run('reload-agent', { ...other, ...more })).toMatchObject({
      code: 0,
      reason: undefined,
    });
  const given = (await host.journal()).filter((line) => line.includes('configure'));
  expect(given.map((line) => (JSON.parse(line) as { tuning: unknown }).tuning)).toEqual([
    tuning,
    { ...tuning, references: false },
    { ...tuning, references: true },
  ]);
});

test.each(['engine', 'supervisor'] as const)(
  'reload waits for a stalled %s for at most a third of its timeout, and the values apply later',
  async (name) => {
    const host = await Host.create({ status: inSync });
    await host.run('start');
    const stalled = (await host.record())[name];
    if (!stalled) throw new Error(`there is no ${name}`);
    process.kill(stalled.pid, 'SIGSTOP');
    const { code, stderr } = await host
      .run('reload-agent', { ...other, OCF_RESKEY_CRM_meta_timeout: '6000' })
      .finally(() => process.kill(stalled.pid, 'SIGCONT'));
    expect(code).toBe(0);
    const wait_ms = Number(/has not applied the parameters yet: .* (\d+) ms/.exec(stderr)?.[1]);
    expect(wait_ms, stderr).toBeLessThanOrEqual(2000);
    await expect
      .poll(async () => (await host.journal()).join(), { timeout: 60_000 })
      .toContain('"configure"');
    expect((await host.record())[name]).toEqual(stalled);
  },
);

test('reload restarts a dead supervisor', async () => {
  const host = await Host.create({ status: inSync });
  await host.run('start');
  const { supervisor } = await host.record();
  if (!supervisor) throw new Error('there is no supervisor');
  await killAndWait([supervisor]);
  expect(await host.run('reload-agent', other)).toMatchObject({ code: 0 });
  expect((await host.journal()).some((line) => line.includes('"configure"'))).toBe(true);
});

test('a rejected value is reported, and the previous one is kept', async () => {
  const refuse = { configure: { code: 'bad-request', message: 'interval_ms is too short' } };
  const host = await Host.create({ status: inSync, refuse });
  await host.run('start');
  // A failure would have Pacemaker stop the guest (test/scenarios/operations/scheduler.test.ts).
  const isKept = async (values: Record<string, string>, reason: RegExp): Promise<void> => {
    const why = expect.stringMatching(reason) as string;
    expect(await host.run('reload-agent', values)).toMatchObject({ code: 0, reason: why });
    expect(await host.run('monitor', values)).toMatchObject({ code: 0 });
    expect(await host.status()).toMatchObject({ monitor: { reason: why } });
  };
  await isKept({ OCF_RESKEY_commit: 'never' }, /^parameter commit .*: the previous values remain in effect$/);
  await isKept(other, /^interval_ms is too short: the previous values/);
  // The other groups of parameters still change.
  expect(JSON.parse(await readFile(host.paths.launch, 'utf8'))).toMatchObject({ log_level: 'debug' });
  expect(JSON.parse(await readFile(host.paths.spec, 'utf8'))).toMatchObject({ tuning: { interval_ms: 20 } });
});

test('reload sets the utilization from the running VM', async () => {
  const host = await Host.create({ status: inSync });
  const wanted = (word: string): Record<string, string> => ({
    OCF_RESKEY_autoset_utilization_cpu: word,
    OCF_RESKEY_autoset_utilization_hv_memory: word,
  });
  const calls = async (): Promise<string[]> =>
    (await readFile(join(host.folder, 'cluster', 'calls'), 'utf8').catch(() => ''))
      .split('\n')
      .filter((line) => line.startsWith('utilization-'));
  expect(await host.run('start', wanted('no'))).toMatchObject({ code: 0 });
  expect(await host.run('reload-agent', wanted('no'))).toMatchObject({ code: 0 });
  expect(await calls()).toEqual([]);
  // An edit to the domain XML must not affect the result.
  await host.writeDomain({ memory: '512' });
  expect(await host.run('reload-agent', wanted('yes'))).toMatchObject({ code: 0, reason: undefined });
  expect(await calls()).toEqual(['utilization-cpu=1', 'utilization-hv_memory=256']);
  await rm(join(host.folder, 'bin', 'crm_resource'));
  expect(await host.run('reload-agent', wanted('yes'))).toMatchObject({ code: 0, reason: undefined });
});
