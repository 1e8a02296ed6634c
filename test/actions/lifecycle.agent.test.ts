import { existsSync } from 'node:fs';
import { mkdir, writeFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { expect, test } from 'vitest';
import { Host } from '../fixtures/host.js';
import { eventually } from '../fixtures/eventually.js';
import { isAlive } from '../../src/common/process-identity.js';
import { initialState } from '../../src/state/durable-state.js';

test('a probe of a resource that was never started says not running', async () => {
  const host = await Host.create();
  expect(await host.run('monitor')).toMatchObject({ code: 7, reason: undefined });
});

test('a cold start, a promotion, a demotion and a stop', async () => {
  const host = await Host.create();
  await host.setAttribute('kemari-vm1-disk', 'n2', '0:-:none:secondary');
  expect(await host.run('start')).toMatchObject({ code: 0, reason: undefined });
  expect(await host.run('start')).toMatchObject({ code: 0 });
  expect(await host.run('monitor')).toMatchObject({ code: 0 });
  expect(await host.run('monitor', { OCF_RESKEY_CRM_meta_interval: '10000' })).toMatchObject({ code: 0 });
  await host.awaitScore('5');

  expect(await host.run('promote')).toMatchObject({ code: 0, reason: undefined });
  expect(await host.run('promote')).toMatchObject({ code: 0 });
  expect(await host.state()).toMatchObject({ generation: 1, owner: 'n1', role: 'primary', sync: 'solo' });
  await host.awaitScore('10000');
  expect(await host.run('monitor')).toMatchObject({ code: 8 });
  // The first result of a monitor is never a degraded one.
  for (const code of [8, 191, 191])
    expect(await host.run('monitor', { OCF_RESKEY_CRM_meta_interval: '5000' })).toMatchObject({ code });
  await eventually(
    'the node state attribute shows the primary role',
    async () => (await host.attribute('kemari-vm1-disk')) === '1:n1:solo:primary',
  );

  await host.setEngineScript({ status: { role: 'primary', state: 'protected', generation: 1 } });
  await host.awaitState('protected', 1);
  expect(await host.run('monitor', { OCF_RESKEY_CRM_meta_interval: '5000' })).toMatchObject({ code: 8 });

  await host.setEngineScript({ demoted: 'handed-over' });
  expect(await host.run('demote')).toMatchObject({ code: 0, reason: undefined });
  expect(await host.run('demote')).toMatchObject({ code: 0 });
  expect(await host.state()).toMatchObject({
    generation: 1,
    owner: 'n1',
    role: 'secondary',
    sync: 'outdated',
  });

  const { supervisor, engine, qemu } = await host.record();
  expect(await host.run('stop')).toMatchObject({ code: 0, reason: undefined });
  for (const one of [supervisor, engine, qemu]) expect(one && isAlive(one)).toBe(false);
  expect(existsSync(host.paths.run_dir)).toBe(false);
  expect(await host.attribute('master-vm1')).toBeUndefined();
  // The node state attribute remains available to the peers.
  expect(await host.attribute('kemari-vm1-disk')).toBe('1:n1:outdated:stopped');
  expect(await host.run('stop')).toMatchObject({ code: 0 });
  expect(await host.run('monitor')).toMatchObject({ code: 7 });
  expect((await host.journal()).map((line) => line.replace(/"timeout_ms":\d+/, '"timeout_ms":0'))).toEqual([
    'start',
    '{"command":"promote","mode":"cold","generation":1}',
    '{"command":"demote","timeout_ms":0}',
    '{"command":"stop"}',
  ]);
});

test('promoting a synchronized replica starts a new generation', async () => {
  const host = await Host.create({ status: { role: 'secondary', state: 'in-sync', generation: 6 } });
  await host.run('start');
  await host.awaitScore('1000');
  await host.awaitState('protected', 6);
  expect(await host.state()).toMatchObject({ owner: 'n2', role: 'secondary' });
  await host.setEngineScript({});
  expect(await host.run('promote')).toMatchObject({ code: 0, reason: undefined });
  expect(await host.journal()).toContain('{"command":"promote","mode":"hot","generation":7}');
  expect(await host.state()).toMatchObject({ generation: 7, owner: 'n1', role: 'primary', sync: 'solo' });
});

test('promote rejects an incomplete replica without an engine command', async () => {
  const host = await Host.create({
    status: {
      role: 'secondary',
      state: 'receiving',
      generation: 2,
      sync_progress: {
        percent: 43,
        round: 1,
        bytes: 1,
        bytes_per_second: 4_200_000,
        remaining_bytes: 151_000_000,
        remaining_seconds: 36,
        brake_percent: 60,
      },
    },
  });
  await host.run('start');
  const before = await host.state();
  const shown = await host.run('status vm1');
  expect(shown.stdout).toContain(
    '43%, round 1, 4 MiB/s, 144 MiB left, about 36 s, the guest is paused 60% of the time to let the link keep up\n',
  );
  const promoted = await host.run('promote');
  expect(promoted.code).toBe(1);
  expect(promoted.reason).toBe(
    'the replica on n1 is not complete (43%): wait for the initial sync, or start the former primary',
  );
  expect(await host.journal()).toEqual(['start']);
  expect(await host.state()).toEqual(before);
  await host.awaitScore('-INFINITY');
});

test.each([
  ['has no complete replica', 'promote', 'replica-incomplete', 'the replica of vm1 on n1 is not complete'],
  // The disks are taken over before the generation changes.
  [
    'cannot write to its disks',
    'take-over-disks',
    'engine-failed',
    'failed to write buffered guest data to /srv/vm1.img: EIO',
  ],
])('an engine that %s leaves the generation in state.json as it was', async (_, command, code, message) => {
  const host = await Host.create({
    status: { role: 'secondary', state: 'in-sync', generation: 2 },
    refuse: { [command]: { code, message } },
  });
  await host.run('start');
  await host.awaitState('protected', 2);
  const before = await host.state();
  expect(await host.run('promote')).toMatchObject({ code: 1, reason: message });
  expect(await host.state()).toEqual(before);
});

test('a failover retries while its disk is unavailable', async () => {
  const refuse = {
    promote: { code: 'disk-unavailable', message: 'cannot open the disk /srv/vm1.img' },
  };
  const status = { role: 'secondary', state: 'in-sync', generation: 2 };
  const host = await Host.create({ status, refuse });
  await host.run('start');
  const promotion = host.run('promote');
  await eventually('a second try', async () => {
    const tries = (await host.journal()).filter((line) => line === 'refused promote');
    return tries.length > 1;
  });
  await host.setEngineScript({ status });
  expect(await promotion).toMatchObject({ code: 0 });
});

test('promote times out on a hung engine, and state.json keeps the secondary role', async () => {
  const status = { role: 'secondary', state: 'in-sync', generation: 2 };
  const host = await Host.create({ status, mute: 'promote' });
  await host.run('start');
  await host.awaitState('protected', 2);
  const promoted = await host.run('promote', { OCF_RESKEY_CRM_meta_timeout: '6000' });
  expect(promoted.code).toBe(1);
  expect(promoted.reason).toMatch(/the engine did not answer within (\d{1,3}|1\d{3}|2000) ms/);
  await host.awaitState('protected', 3);
  expect(await host.state()).toMatchObject({ owner: 'n2', role: 'secondary' });
  await host.awaitScore('1000');
});

test('a cold start is refused while the other node runs the guest', async () => {
  const host = await Host.create();
  await host.setAttribute('kemari-vm1-disk', 'n2', '3:n2:protected:primary');
  await host.run('start');
  expect((await host.run('promote')).reason).toContain('n2 runs the guest of vm1');
});

test('after a switchover, the source bans its own promotion and refuses to boot', async () => {
  const host = await Host.create({ status: { role: 'primary', state: 'protected', generation: 2 } });
  await host.setAttribute('kemari-vm1-disk', 'n2', '2:n1:protected:secondary');
  await host.run('start');
  await host.awaitScore('10000');
  await host.setEngineScript({ demoted: 'handed-over' });
  expect(await host.run('demote')).toMatchObject({ code: 0 });
  expect(await host.attribute('master-vm1')).toBe('-INFINITY');
  // Pacemaker may already have scheduled a promote.
  expect(await host.run('promote')).toMatchObject({
    code: 1,
    reason: 'n2 has newer state of vm1: promote n2 (generation 2, here 2)',
  });
  expect((await host.journal()).filter((line) => line.includes('"promote"'))).toEqual([]);
});

test('a solo guest that is demoted is parked, and a stop then leaves it clean', async () => {
  const host = await Host.create({ demoted: 'parked' });
  await host.setAttribute('kemari-vm1-disk', 'n2', '0:-:none:secondary');
  await host.run('start');
  await host.run('promote');
  expect(await host.run('demote')).toMatchObject({ code: 0 });
  expect(await host.state()).toMatchObject({ role: 'secondary', sync: 'solo' });
  await host.awaitScore('1000');
  expect(await host.run('stop')).toMatchObject({ code: 0 });
  // The guest was resumed for a graceful shutdown, which started a new generation.
  expect(await host.state()).toMatchObject({ generation: 2, owner: 'n1', sync: 'clean' });
});

test('stop marks a replica outdated before the engine sends the outdate notice', async () => {
  const host = await Host.create({ status: { role: 'secondary', state: 'in-sync', generation: 2 } });
  await host.run('start');
  await host.awaitState('protected', 2);
  expect(await host.run('stop')).toMatchObject({ code: 0 });
  expect(await host.state()).toMatchObject({ generation: 2, owner: 'n2', sync: 'outdated' });
  expect(await host.journal()).toEqual(['start', '{"command":"stop"}']);
});

test('a frozen primary with quorum runs unprotected in a new generation after an outdate notice', async () => {
  const host = await Host.create({ status: { role: 'primary', state: 'frozen', generation: 4 } });
  await host.run('start');
  await host.setEngineScript({
    status: { role: 'primary', state: 'frozen', generation: 4 },
    events: [{ event: 'peer-outdated', generation: 4 }],
  });
  await eventually('solo in generation 5', async () =>
    (await host.journal()).includes('{"command":"enter-solo","generation":5}'),
  );
  expect(await host.state()).toMatchObject({ generation: 5, owner: 'n1', sync: 'solo' });
});

test('two promotions and a monitor at once do not disturb each other', async () => {
  const host = await Host.create({ status: { role: 'secondary', state: 'in-sync', generation: 2 } });
  await host.run('start');
  await host.setEngineScript({});
  const results = await Promise.all([host.run('promote'), host.run('promote'), host.run('monitor')]);
  expect(results.slice(0, 2).map(({ code }) => code)).toEqual([0, 0]);
  const promotions = (await host.journal()).filter((line) => line.includes('promote'));
  expect(promotions).toHaveLength(1);
});

test('two starts at once start one engine', async () => {
  const host = await Host.create();
  const results = await Promise.all([host.run('start'), host.run('start')]);
  expect(results.map(({ code }) => code)).toEqual([0, 0]);
  expect(await host.journal()).toEqual(['start']);
});

test('a probe publishes the persistent state, or withdraws it if it is unreadable', async () => {
  const host = await Host.create();
  const disk = async () => {
    await host.awaitStatePublisher();
    return await host.attribute('kemari-vm1-disk');
  };
  expect(await host.run('monitor')).toMatchObject({ code: 7 });
  expect(await disk()).toBe('0:-:none:stopped');
  await mkdir(dirname(host.paths.state), { recursive: true });
  const state = { ...initialState('6f1c1d2e-3a4b-4c5d-8e6f-7a8b9c0d1e2f'), generation: 4, owner: 'n3' };
  await writeFile(host.paths.state, JSON.stringify({ ...state, sync: 'outdated' }));
  const recurring = { OCF_RESKEY_CRM_meta_interval: '10000' };
  expect(await host.run('monitor', recurring)).toMatchObject({ code: 7 });
  expect(await disk()).toBe('0:-:none:stopped');
  expect(await host.run('monitor')).toMatchObject({ code: 7 });
  expect(await disk()).toBe('4:n3:outdated:stopped');
  await writeFile(host.paths.state, '{');
  expect(await host.run('monitor')).toMatchObject({ code: 7, reason: undefined });
  expect(await disk()).toBeUndefined();
});

test('a probe publishes in the background, and start waits for it', async () => {
  const host = await Host.create();
  await writeFile(join(host.folder, 'cluster', 'slow'), '1000');
  expect(await host.run('monitor')).toMatchObject({ code: 7, reason: undefined });
  expect(await host.attribute('kemari-vm1-disk')).toBeUndefined();
  expect(await host.run('start')).toMatchObject({ code: 0 });
  const words = (await host.clusterCalls()).filter((call) => call.includes('kemari-vm1-disk'));
  expect(words[0]).toContain(':stopped');
  expect(words.slice(1).filter((call) => call.includes(':stopped'))).toEqual([]);
});

test('a cold start with three nodes needs the state of both peers', async () => {
  const host = await Host.create();
  const three = { OCF_RESKEY_sync_address: 'n1:10.0.0.1;n2:10.0.0.2;n3:10.0.0.3' };
  await host.setAttribute('kemari-vm1-disk', 'n2', '0:-:none:secondary');
  expect(await host.run('start', three)).toMatchObject({ code: 0 });
  const refused = await host.run('promote', three);
  expect(refused).toMatchObject({ code: 1 });
  expect(refused.reason).toContain('an absent node may have newer state: start n3');
  expect(await host.attribute('master-vm1')).toBe('-INFINITY');
  await host.setAttribute('kemari-vm1-disk', 'n3', '0:-:none:secondary');
  await host.awaitScore('900');
  expect(await host.run('promote', three)).toMatchObject({ code: 0 });
});

test('with three stopped nodes, the node with the newest state gets a score', async () => {
  const three = { OCF_RESKEY_sync_address: 'n1:10.0.0.1;n2:10.0.0.2;n3:10.0.0.3' };
  const host = await Host.create();
  await mkdir(dirname(host.paths.state), { recursive: true });
  const state = { ...initialState('6f1c1d2e-3a4b-4c5d-8e6f-7a8b9c0d1e2f'), generation: 4, owner: 'n1' };
  await writeFile(host.paths.state, JSON.stringify({ ...state, sync: 'clean' }));
  const probed = async (n2: string, n3: string, env: Readonly<Record<string, string>> = three) => {
    await host.setAttribute('kemari-vm1-disk', 'n2', n2);
    await host.setAttribute('kemari-vm1-disk', 'n3', n3);
    expect(await host.run('monitor', env)).toMatchObject({ code: 7, reason: undefined });
    await host.awaitStatePublisher();
    return await host.attribute('master-vm1');
  };
  expect(await probed('4:n1:outdated:stopped', '2:n2:outdated:stopped')).toBe('900');
  expect(await probed('5:n2:clean:stopped', '2:n2:outdated:stopped')).toBeUndefined();
  expect(await probed('4:n1:outdated:secondary', '5:n3:solo:primary')).toBe('-INFINITY');
  expect(await probed('4:n1:outdated:stopped', 'nothing')).toBe('900');
  expect(await probed('nothing', 'nothing')).toBeUndefined();
  // With two nodes, each gets an instance anyway.
  expect(await probed('4:n1:outdated:secondary', '-', {})).toBeUndefined();
  // A stop also publishes the score, even if nothing was running.
  await host.setAttribute('kemari-vm1-disk', 'n3', '2:n2:outdated:stopped');
  expect(await host.run('stop', three)).toMatchObject({ code: 0 });
  expect(await host.attribute('master-vm1')).toBe('900');
  // The primary waits for the node that held its replica.
  await writeFile(host.paths.state, JSON.stringify({ ...state, owner: 'n2', sync: 'protected' }));
  expect(await probed('4:n2:protected:primary', '2:n2:outdated:secondary')).toBe('900');
  expect(await probed('5:n2:protected:primary', '5:n2:protected:secondary')).toBe('-INFINITY');
  // With both stopped, either node may boot the guest. A stop sets no score, because a failover may be in progress.
  expect(await probed('4:n2:protected:stopped', '2:n2:outdated:stopped')).toBe('900');
  expect(await host.run('stop', three)).toMatchObject({ code: 0 });
  expect(await host.attribute('master-vm1')).toBeUndefined();
});
