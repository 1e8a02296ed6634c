import { existsSync } from 'node:fs';
import { chmod, mkdir, readFile, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { execa } from 'execa';
import { expect, inject, test } from 'vitest';
import { isAlive } from '../../src/common/process-identity.js';
import { eventually } from '../fixtures/eventually.js';
import { Host } from '../fixtures/host.js';
import { send } from '../fixtures/send.js';
import { testWith } from '../fixtures/prerequisites.js';

const inSync = { role: 'secondary', state: 'in-sync', generation: 2 };

test("a failed start reports the engine's exit reason and cleans up", async () => {
  const host = await Host.create({ behaviour: 'dies-early' });
  const started = await host.run('start');
  expect(started).toMatchObject({
    code: 5,
    reason: 'the kernel has no userfaultfd WP_ASYNC: use Linux 6.7 or newer',
  });
  expect(existsSync(host.paths.run_dir)).toBe(false);
});

test("a demote after a failed start repeats the start's reason until the next stop", async () => {
  const host = await Host.create();
  await writeFile(host.config, '<domain></domian>');
  const { reason = '' } = await host.run('start');
  expect(reason).toContain('vm1.xml');
  expect(await host.run('demote')).toMatchObject({ code: 7, reason: `start failed: ${reason}` });
  expect(await host.run('stop')).toMatchObject({ code: 0 });
  expect(await host.run('demote')).toMatchObject({ code: 7, reason: 'vm1 does not run on this node' });
});

test('a busy port is a soft error', async () => {
  const message = '10.77.2.1:7900 is in use by another process';
  const host = await Host.create({ behaviour: 'dies-early', code: 'port-taken', exit: 3, message });
  expect(await host.run('start')).toMatchObject({ code: 1, reason: message });
});

test('an engine that is never ready fails the start within its time-out and is killed', async () => {
  const host = await Host.create({ behaviour: 'never-ready' });
  const started = await host.run('start', { OCF_RESKEY_CRM_meta_timeout: '5000' });
  expect(started.code).toBe(1);
  expect(started.reason).toContain('not ready within');
  expect(existsSync(host.paths.run_dir)).toBe(false);
});

test('a protocol error from the engine fails the start', async () => {
  const host = await Host.create({ behaviour: 'garbage' });
  const started = await host.run('start');
  expect(started.code).toBe(1);
  expect(started.reason).toContain('sent a message that is not protocol version 1');
});

test('a missing engine is a missing requirement', async () => {
  const host = await Host.create();
  await rm(join(host.folder, 'lib', 'kemari-engine'));
  const started = await host.run('start');
  expect(started.code).toBe(5);
  expect(started.reason).toContain('kemari-engine does not exist: reinstall Kemari');
});

test('start waits until the score is set, so that Pacemaker promotes the right node', async () => {
  const host = await Host.create({ status: inSync });
  await host.setCluster('slow-writes');
  expect(await host.run('start')).toMatchObject({ code: 0 });
  expect(await host.attribute('master-vm1')).toBe('1000');
});

test('hung cluster tools do not block start, monitor or stop', async () => {
  const host = await Host.create({ status: inSync });
  await writeFile(join(host.folder, 'cluster', 'hangs'), '');
  expect(await host.run('start')).toMatchObject({ code: 0 });
  expect(await host.run('monitor')).toMatchObject({ code: 0 });
  expect(await host.run('stop')).toMatchObject({ code: 0 });
});

test("the supervisor's heap limit is not passed to the engine", async () => {
  const host = await Host.create({ status: inSync });
  // The caller's NODE_OPTIONS must be ignored.
  expect(await host.run('start', { NODE_OPTIONS: '--stack-trace-limit=3' })).toMatchObject({ code: 0 });
  const { supervisor, engine } = await host.record();
  const options = async (pid: number | undefined): Promise<string[]> =>
    (await readFile(`/proc/${pid ?? 0}/environ`, 'utf8'))
      .split('\0')
      .filter((entry) => entry.startsWith('NODE_OPTIONS='));
  expect(await options(supervisor?.pid)).toEqual(['NODE_OPTIONS=--max-semi-space-size=1 --v8-pool-size=1']);
  expect(await options(engine?.pid)).toEqual([]);
});

testWith('root')('start requires root even with writable directories', async () => {
  const host = await Host.create();
  // A user namespace without a mapping: the user in it is nobody.
  const started = await execa('unshare', ['--user', process.execPath, inject('kemari'), 'start'], {
    env: host.env,
    extendEnv: false,
    reject: false,
  });
  expect(started.exitCode).toBe(4);
  expect(started.stderr).toContain('needs root');
  expect(existsSync(host.paths.run_dir)).toBe(false);
  expect(await host.journal()).toEqual([]);
});

test('start keeps an existing console log, and fails early if it cannot create one', async () => {
  const host = await Host.create({ status: inSync });
  await mkdir(host.paths.log_dir, { recursive: true });
  await writeFile(host.paths.console_log, 'what the guest said before\n');
  expect(await host.run('start')).toMatchObject({ code: 0 });
  expect(await readFile(host.paths.console_log, 'utf8')).toBe('what the guest said before\n');
  expect(await host.run('stop')).toMatchObject({ code: 0 });
  await host.writeDomain({ console_log: '/nowhere/vm1.console' });
  const started = await host.run('start');
  expect(started.code).toBe(1);
  expect(started.reason).toContain('the console log /nowhere/vm1.console cannot be created');
  expect((await host.journal()).filter((line) => line === 'start')).toHaveLength(1);
});

test('start reads sync addresses from node attributes', async () => {
  const host = await Host.create({ status: inSync });
  const unset = { OCF_RESKEY_sync_address: '' };
  const nodes = (addresses: readonly string[]): Promise<void> =>
    writeFile(
      join(host.folder, 'cluster', 'nodes.xml'),
      `<nodes>${addresses
        .map(
          (address, index) =>
            `<node id="${index + 1}" uname="n${index + 1}"><instance_attributes id="a${index}"><nvpair id="b${index}" name="kemari-sync-address" value="${address}"/></instance_attributes></node>`,
        )
        .join('')}</nodes>`,
    );
  await nodes(['10.0.0.1']);
  expect((await host.run('start', unset)).reason).toContain('only n1 has a sync address');
  await nodes(['10.0.0.1', '0.0.0.0']);
  expect((await host.run('start', unset)).reason).toContain('of n2 is "0.0.0.0": use an address');
  await nodes(['10.0.0.1:7901', '10.0.0.2']);
  expect(await host.run('start', { ...unset, OCF_RESKEY_sync_port: '7902' })).toMatchObject({ code: 0 });
  expect(JSON.parse(await readFile(host.paths.spec, 'utf8'))).toMatchObject({
    listen: { address: '10.0.0.1', port: 7901 },
    peers: [{ node: 'n2', address: '10.0.0.2', port: 7902 }],
  });
});

test('start requires fencing unless allow_unfenced is set', async () => {
  const host = await Host.create({ status: inSync });
  const property = (name: string, value: string): Promise<void> =>
    host.setCib('protected', (cib) =>
      cib.replace('name="stonith-enabled" value="true"', `name="${name}" value="${value}"`),
    );
  for (const name of ['stonith-enabled', 'fencing-enabled']) {
    await property(name, 'false');
    const refused = await host.run('start');
    expect(refused.code).toBe(5);
    expect(refused.reason).toContain('fencing is turned off in this cluster');
  }
  expect(await host.run('start', { OCF_RESKEY_allow_unfenced: 'true' })).toMatchObject({ code: 0 });
  expect(await host.run('stop')).toMatchObject({ code: 0 });
  await property('stonith-enabled', 'true');
  expect(await host.run('start')).toMatchObject({ code: 0 });
});

test('start retries reading the fencing configuration', async () => {
  const host = await Host.create({ status: inSync });
  const hangs = join(host.folder, 'cluster', 'hangs');
  await host.setCib('protected', (cib) =>
    cib.replace('name="stonith-enabled" value="true"', 'name="stonith-enabled" value="false"'),
  );
  await writeFile(hangs, '');
  const starting = host.run('start');
  await sleep(2500);
  await rm(hangs);
  expect(await starting).toMatchObject({ code: 5 });
});

test('start sets the utilization only if it is enabled and has changed', async () => {
  const host = await Host.create({ status: inSync });
  const calls = async (): Promise<string[]> =>
    (await readFile(join(host.folder, 'cluster', 'calls'), 'utf8').catch(() => ''))
      .split('\n')
      .filter((line) => line.startsWith('utilization-'));
  expect(
    await host.run('start', {
      OCF_RESKEY_autoset_utilization_cpu: 'no',
      OCF_RESKEY_autoset_utilization_hv_memory: 'no',
    }),
  ).toMatchObject({ code: 0 });
  expect(await calls()).toEqual([]);
  for (let time = 0; time < 2; time += 1) {
    expect(await host.run('stop')).toMatchObject({ code: 0 });
    expect(await host.run('start')).toMatchObject({ code: 0 });
    expect(await calls()).toEqual(['utilization-cpu=1', 'utilization-hv_memory=256']);
  }
});

test('a repeated start leaves the guest running if the supervisor cannot restart', async () => {
  const host = await Host.create({ status: { role: 'primary', state: 'protected', generation: 2 } });
  await host.run('start');
  await host.awaitScore('10000');
  const { supervisor, engine } = await host.record();
  const flock = join(host.folder, 'bin', 'flock');
  await writeFile(flock, '#!/bin/sh\nexit 1\n');
  await chmod(flock, 0o755);
  send('SIGKILL', supervisor);
  await eventually('the supervisor is gone', () => supervisor !== undefined && !isAlive(supervisor));
  const refused = await host.run('start');
  expect(refused.code).toBe(1);
  expect(refused.reason).toMatch(/^vm1 is running, but its supervisor failed to restart: /);
  expect(engine && isAlive(engine)).toBe(true);
  await rm(flock);
  expect(await host.run('start')).toMatchObject({ code: 0, reason: undefined });
  expect((await host.record()).engine).toEqual(engine);
  expect(await host.journal()).toEqual(['start']);
});

test('start retries reading the node list', async () => {
  const host = await Host.create({ status: inSync });
  const starting = host.run('start', { OCF_RESKEY_sync_address: '' });
  await sleep(2500);
  const node = (id: number): string =>
    `<node id="${id}" uname="n${id}"><instance_attributes id="a${id}"><nvpair id="b${id}" name="kemari-sync-address" value="10.0.0.${id}"/></instance_attributes></node>`;
  await writeFile(join(host.folder, 'cluster', 'nodes.xml'), `<nodes>${node(1)}${node(2)}</nodes>`);
  expect(await starting).toMatchObject({ code: 0, reason: undefined });
});

test('an unresponsive cluster is a soft error, and a missing tool is a hard error', async () => {
  const host = await Host.create({ status: inSync });
  const env = { OCF_RESKEY_sync_address: '', OCF_RESKEY_CRM_meta_timeout: '14000' };
  const began = Date.now();
  const unanswered = await host.run('start', env);
  expect(unanswered).toMatchObject({ code: 1 });
  expect(unanswered.reason).toContain('cibadmin failed');
  expect(Date.now() - began).toBeLessThan(14_000);
  await rm(join(host.folder, 'bin', 'cibadmin'));
  expect(await host.run('start', { ...env, PATH: join(host.folder, 'bin') })).toMatchObject({ code: 5 });
});
