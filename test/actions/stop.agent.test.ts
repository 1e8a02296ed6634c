import { existsSync } from 'node:fs';
import { chmod, readFile, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { isAlive } from '../../src/common/process-identity.js';
import { watchForcedOff } from '../../src/state/forced-off.js';
import { hangingFile } from '../fixtures/fifo.js';
import { eventually } from '../fixtures/eventually.js';
import { Host } from '../fixtures/host.js';
import { removeInUse } from '../fixtures/remove-in-use.js';
import { send } from '../fixtures/send.js';

const inSync = { role: 'secondary', state: 'in-sync', generation: 2 };
const protectedPrimary = { role: 'primary', state: 'protected', generation: 2 };
test('stop kills all processes after SIGSTOP', async () => {
  const host = await Host.create({ status: inSync });
  await host.run('start');
  await host.awaitState('protected', 2);
  await eventually('QEMU is in the process record', async () => (await host.record()).qemu !== undefined);
  const { supervisor, engine, qemu } = await host.record();
  send('SIGSTOP', supervisor, engine, qemu);
  const stopped = await host.run('stop', { OCF_RESKEY_CRM_meta_timeout: '12000' });
  expect(stopped).toMatchObject({ code: 0 });
  for (const one of [supervisor, engine, qemu]) expect(one && isAlive(one)).toBe(false);
  expect(existsSync(host.paths.run_dir)).toBe(false);
  expect(await host.state()).toMatchObject({ sync: 'outdated' });
});

test('stop sends no request to a replica whose engine has failed a monitor', async () => {
  const host = await Host.create({ status: inSync });
  await host.run('start');
  await host.awaitState('protected', 2);
  const { engine } = await host.record();
  const wasForcedOff = watchForcedOff(host.paths);
  send('SIGSTOP', engine);
  expect(await host.run('monitor')).toMatchObject({ code: 1 });
  expect(await host.run('stop', { OCF_RESKEY_CRM_meta_timeout: '120000' })).toMatchObject({ code: 0 });
  expect(await readFile(host.paths.log, 'utf8')).toContain('killed it so that the stop can end');
  expect(wasForcedOff()).toBe(false);
  expect(engine && isAlive(engine)).toBe(false);
  expect(await host.state()).toMatchObject({ sync: 'outdated' });
});

test('stop needs no configuration, executables or directories', async () => {
  const host = await Host.create({ status: protectedPrimary });
  await host.run('start');
  await host.awaitScore('10000');
  const { supervisor, engine, qemu } = await host.record();
  await rm(host.config);
  await rm(join(host.folder, 'lib', 'kemari-engine'));
  await removeInUse(join(host.folder, 'state'));
  await removeInUse(host.paths.run_dir);
  expect(await host.run('stop', { OCF_RESKEY_config: '' })).toMatchObject({ code: 0 });
  await eventually('all are gone', () => [supervisor, engine, qemu].every((one) => one && !isAlive(one)));
});

test('stop replaces a hung supervisor for a graceful shutdown', async () => {
  const host = await Host.create({ status: protectedPrimary });
  await host.run('start');
  await host.awaitScore('10000');
  const { supervisor } = await host.record();
  const wasForcedOff = watchForcedOff(host.paths);
  send('SIGSTOP', supervisor);
  expect(await host.run('stop', { OCF_RESKEY_CRM_meta_timeout: '120000' })).toMatchObject({ code: 0 });
  expect(await engineCommands(host)).toEqual(['press-power-button', 'stop']);
  expect(wasForcedOff()).toBe(false);
  expect(supervisor && isAlive(supervisor)).toBe(false);
});

/** Starts a guest, kills its supervisor, and replaces the flock(1) that a restart uses. */
async function unsupervised(flock: string): Promise<Host> {
  const host = await Host.create({ status: protectedPrimary });
  await host.run('start');
  await host.awaitScore('10000');
  const { supervisor } = await host.record();
  const path = join(host.folder, 'bin', 'flock');
  await writeFile(path, flock);
  await chmod(path, 0o755);
  send('SIGKILL', supervisor);
  await eventually('the supervisor is gone', () => supervisor !== undefined && !isAlive(supervisor));
  return host;
}

test('shutdown_mode=agent uses the guest agent, with and without a supervisor', async () => {
  const supervised = await Host.create({ status: protectedPrimary });
  await supervised.run('start');
  await supervised.awaitScore('10000');
  for (const host of [supervised, await unsupervised('#!/bin/sh\nexit 1\n')]) {
    const env = { OCF_RESKEY_shutdown_mode: 'agent', OCF_RESKEY_CRM_meta_timeout: '60000' };
    expect(await host.run('stop', env)).toMatchObject({ code: 0 });
    expect(await engineCommands(host)).toEqual(['agent-shutdown', 'stop']);
  }
});

test('the guest shuts down gracefully even if no supervisor can start', async () => {
  const host = await unsupervised('#!/bin/sh\nexit 1\n');
  expect(await host.run('stop', { OCF_RESKEY_CRM_meta_timeout: '60000' })).toMatchObject({ code: 0 });
  expect(await engineCommands(host)).toEqual(['press-power-button', 'stop']);
  expect(await host.state()).toMatchObject({ sync: 'clean' });
});

test('an engine that ignores stop is killed', async () => {
  const host = await Host.create({ behaviour: 'ignores-term', status: inSync });
  await host.run('start');
  const { engine } = await host.record();
  expect(await host.run('stop')).toMatchObject({ code: 0 });
  expect(engine && isAlive(engine)).toBe(false);
});

const engineCommands = async (host: Host): Promise<string[]> =>
  (await host.journal())
    .filter((line) => line.startsWith('{'))
    .map((line) => (JSON.parse(line) as { command: string }).command)
    // This command repeats during the initial sync.
    .filter((command) => command !== 'admit-replica');

test.each(['solo', 'protected', 'syncing'])(
  'a %s guest is shut down before the engine stops',
  async (state) => {
    const host = await Host.create({ status: { role: 'primary', state, generation: 2 } });
    await host.run('start');
    await host.awaitScore('10000');
    expect(await host.run('stop')).toMatchObject({ code: 0 });
    expect(await engineCommands(host)).toEqual(['press-power-button', 'stop']);
    expect(await host.state()).toMatchObject({ sync: 'clean', generation: 2 });
  },
);

test.each([
  ['handed-over', 'secondary'],
  ['parked', 'secondary'],
])('a sole copy in state %s is resumed for a graceful shutdown', async (state, role) => {
  const host = await Host.create({ status: { role, state, generation: 6 } });
  await host.run('start');
  await eventually('the state is saved', async () => (await host.state()).sync !== 'none');
  expect(await host.run('stop')).toMatchObject({ code: 0 });
  expect(await engineCommands(host)).toEqual(['take-over-disks', 'promote', 'press-power-button', 'stop']);
  expect(await host.state()).toMatchObject({ sync: 'clean', generation: 7 });
});

test('stop does not wait for the peer to acknowledge the shutdown of a frozen guest', async () => {
  const host = await Host.create({ status: { role: 'primary', state: 'frozen', generation: 2 } });
  await host.run('start');
  await host.awaitScore('10000');
  expect(await host.run('stop', { OCF_RESKEY_CRM_meta_timeout: '600000' })).toMatchObject({ code: 0 });
  expect(await engineCommands(host)).toEqual(['press-power-button', 'stop']);
  // The other node's replica may be promoted.
  expect(await host.state()).toMatchObject({ sync: 'protected', generation: 2 });
});

test.each(['freeze', 'ack'])(
  'a frozen guest that is paused (%s) is resumed for the shutdown',
  async (paused_for) => {
    const status = { role: 'primary', state: 'frozen', generation: 2, guest: 'paused', paused_for };
    const host = await Host.create({ status });
    await host.run('start');
    await host.awaitScore('10000');
    for (const code of [8, 191])
      expect(await host.run('monitor', { OCF_RESKEY_CRM_meta_interval: '5000' })).toMatchObject({ code });
    expect(await host.run('stop', { OCF_RESKEY_CRM_meta_timeout: '30000' })).toMatchObject({ code: 0 });
    expect(await engineCommands(host)).toEqual(['configure', 'press-power-button', 'stop']);
  },
);

test('a guest that ignores the power button is forced off in time', async () => {
  const host = await Host.create({ status: protectedPrimary, deaf: true });
  await host.run('start', { OCF_RESKEY_log_level: 'error' });
  await host.awaitScore('10000');
  const { engine } = await host.record();
  const wasForcedOff = watchForcedOff(host.paths);
  expect(await host.run('stop', { OCF_RESKEY_CRM_meta_timeout: '26000' })).toMatchObject({ code: 0 });
  expect(wasForcedOff()).toBe(true);
  expect(await engineCommands(host)).toEqual(['press-power-button', 'stop']);
  expect(engine && isAlive(engine)).toBe(false);
});

test('force_stop or a short timeout skips the graceful shutdown', async () => {
  for (const env of [{ OCF_RESKEY_force_stop: 'yes' }, { OCF_RESKEY_CRM_meta_timeout: '12000' }] as const) {
    const host = await Host.create({ status: protectedPrimary });
    await host.run('start');
    await host.awaitScore('10000');
    expect(await host.run('stop', env)).toMatchObject({ code: 0 });
    expect(await engineCommands(host)).toEqual(['stop']);
  }
});

test('a secondary stops without a guest shutdown', async () => {
  const host = await Host.create({ status: inSync });
  await host.run('start');
  expect(await host.run('stop')).toMatchObject({ code: 0 });
  expect(await engineCommands(host)).toEqual(['stop']);
});

test('stop restarts a dead supervisor for a graceful shutdown', async () => {
  const host = await Host.create({ status: protectedPrimary });
  await host.run('start');
  await host.awaitScore('10000');
  const { supervisor } = await host.record();
  send('SIGKILL', supervisor);
  await eventually('the supervisor is gone', () => supervisor !== undefined && !isAlive(supervisor));
  expect(await host.run('stop')).toMatchObject({ code: 0 });
  expect(await engineCommands(host)).toEqual(['press-power-button', 'stop']);
});

test('stop waits for a slow supervisor restart', async () => {
  const host = await unsupervised('#!/bin/sh\nsleep 5\nexec /usr/bin/flock "$@"\n');
  expect(await host.run('stop', { OCF_RESKEY_CRM_meta_timeout: '120000' })).toMatchObject({ code: 0 });
  expect(await engineCommands(host)).toEqual(['press-power-button', 'stop']);
});

test.each([
  ['blocks writes', 'a replica', inSync, '1000', '.new'],
  ['blocks writes', 'a guest', protectedPrimary, '10000', '.new'],
  ['blocks reads', 'a guest', protectedPrimary, '10000', ''],
])('a state disk that %s does not prevent stopping %s', async (_how, _what, status, score, suffix) => {
  const host = await Host.create({ status });
  await host.run('start');
  await host.awaitScore(score);
  await eventually('QEMU is in the process record', async () => (await host.record()).qemu !== undefined);
  const { supervisor, engine, qemu } = await host.record();
  await hangingFile(`${host.paths.state}${suffix}`);
  expect(await host.run('stop', { OCF_RESKEY_CRM_meta_timeout: '15000' })).toMatchObject({ code: 0 });
  for (const one of [supervisor, engine, qemu]) expect(one && isAlive(one)).toBe(false);
  expect(existsSync(host.paths.run_dir)).toBe(false);
});

test('stop requests a shutdown even if the supervisor is blocked on state.json', async () => {
  const host = await Host.create({ status: protectedPrimary });
  await host.run('start');
  await host.awaitScore('10000');
  await hangingFile(`${host.paths.state}.new`);
  // The next write blocks forever, and so does the supervisor's queue.
  await host.setEngineScript({ status: { ...protectedPrimary, generation: 3 } });
  // The engine's state event triggers the write.
  await eventually('the engine reports generation 3', async () =>
    JSON.stringify((await host.status())['engine']).includes('"generation":3'),
  );
  expect(await host.run('stop', { OCF_RESKEY_CRM_meta_timeout: '30000' })).toMatchObject({ code: 0 });
  expect((await engineCommands(host))[0]).toBe('press-power-button');
});
