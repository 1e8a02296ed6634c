// Guards against failure modes that users commonly report for resource agents.
import { existsSync } from 'node:fs';
import { chmod, mkdir, readFile, rm, writeFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { execa } from 'execa';
import { describe, expect, inject, test } from 'vitest';
import { isAlive } from '../../src/common/process-identity.js';
import { eventually } from '../fixtures/eventually.js';
import { Host, type Script } from '../fixtures/host.js';
import { removeInUse } from '../fixtures/remove-in-use.js';
import { send } from '../fixtures/send.js';
import { testWith } from '../fixtures/prerequisites.js';

const inSync = { role: 'secondary', state: 'in-sync', generation: 2 };
const receiving = { role: 'secondary', state: 'receiving', generation: 2 };
const protectedPrimary = { role: 'primary', state: 'protected', generation: 2 };

async function started(status: Readonly<Record<string, unknown>>, more: Script = {}): Promise<Host> {
  const host = await Host.create({ ...more, status });
  expect(await host.run('start')).toMatchObject({ code: 0 });
  return host;
}

/** The writes to an attribute, in order. */
async function writes(host: Host, attribute: string): Promise<string[]> {
  const calls = await readFile(join(host.folder, 'cluster', 'calls'), 'utf8').catch(() => '');
  return calls.split('\n').filter((line) => line.startsWith(attribute));
}

describe('stale data', () => {
  test('a stale replica gets no score and cannot be promoted', async () => {
    const host = await started(receiving);
    await host.setAttribute('kemari-vm1-disk', 'n2', '9:n2:solo:secondary');
    for (const status of [receiving, { role: 'secondary', state: 'empty', generation: 0 }]) {
      await host.setEngineScript({ status });
      await eventually('the supervisor reports the new state', async () => {
        const { engine } = await host.status();
        return (engine as { state: string }).state === status.state;
      });
      expect((await host.run('promote')).code).toBe(1);
      await host.awaitScore('-INFINITY');
    }
    expect(await host.journal()).toEqual(['start']);
  });
});

describe('stale scores', () => {
  test('start replaces and stop deletes the score of an earlier instance', async () => {
    const host = await Host.create({ status: receiving });
    await host.setAttribute('master-vm1', 'n1', '10000');
    await host.run('start');
    await host.awaitScore('-INFINITY');
    await host.run('stop');
    await host.setAttribute('master-vm1', 'n1', '10000');
    expect(await host.run('stop')).toMatchObject({ code: 0 });
    expect(await host.attribute('master-vm1')).toBeUndefined();
  });
});

describe('hung cluster tools', () => {
  test('monitor, reload and demote succeed', async () => {
    const host = await started(inSync);
    await host.setEngineScript({});
    // Promote needs the cluster to confirm that no other node runs the guest.
    expect(await host.run('promote')).toMatchObject({ code: 0 });
    await writeFile(join(host.folder, 'cluster', 'hangs'), '');
    for (const [action, code] of [
      ['monitor', 8],
      ['reload-agent', 0],
      ['monitor', 8],
      ['demote', 0],
      ['monitor', 0],
      ['stop', 0],
      ['monitor', 7],
    ] as const)
      expect([action, (await host.run(action)).code]).toEqual([action, code]);
  });
});

describe('a hung engine', () => {
  test('monitor fails in time with a reason, and stop succeeds', async () => {
    const host = await started(protectedPrimary);
    await host.awaitScore('10000');
    await host.setEngineScript({ status: protectedPrimary, mute: 'status' });
    const monitored = await host.run('monitor', { OCF_RESKEY_CRM_meta_timeout: '20000' });
    expect(monitored.code).toBe(9);
    expect(monitored.reason).toMatch(/did not answer within/);
    expect(await host.run('stop', { OCF_RESKEY_CRM_meta_timeout: '20000' })).toMatchObject({ code: 0 });
  });
});

describe('stop with missing files', () => {
  test.each<[string, (host: Host) => Promise<void>]>([
    ['config', (host) => rm(host.config)],
    ['key', (host) => rm(join(host.folder, 'sync.key'))],
    ['engine', (host) => rm(join(host.folder, 'lib', 'kemari-engine'))],
    ['state folder', (host) => removeInUse(join(host.folder, 'state'))],
    ['run folder', (host) => removeInUse(host.paths.run_dir)],
    ['log folder', (host) => removeInUse(host.paths.log_dir)],
    [
      'process record',
      async (host) => {
        await writeFile(host.paths.processes, '{"supervisor":');
      },
    ],
  ])('all processes exit without the %s', async (_, take) => {
    const host = await started(protectedPrimary);
    await host.awaitScore('10000');
    await eventually('QEMU is in the process record', async () => (await host.record()).qemu !== undefined);
    const { supervisor, engine, qemu } = await host.record();
    await take(host);
    expect(await host.run('stop', { OCF_RESKEY_sync_mode: 'nonsense' })).toMatchObject({ code: 0 });
    for (const one of [supervisor, engine, qemu]) expect(one && isAlive(one)).toBe(false);
    expect(existsSync(host.paths.run_dir)).toBe(false);
  });
});

describe('missing start-up files', () => {
  test('a running VM needs no domain XML, key or engine executable', async () => {
    const host = await started(inSync);
    await host.awaitState('protected', 2);
    for (const file of [
      host.config,
      join(host.folder, 'sync.key'),
      join(host.folder, 'lib', 'kemari-engine'),
    ])
      await rm(file);
    await host.setEngineScript({});
    for (const [action, code] of [
      ['monitor', 0],
      ['promote', 0],
      ['monitor', 8],
      ['reload-agent', 0],
      ['demote', 0],
      ['monitor', 0],
      ['stop', 0],
    ] as const)
      expect([action, (await host.run(action)).code]).toEqual([action, code]);
    expect(await host.run('start')).toMatchObject({ code: 2 });
  });
});

describe('unkillable processes', () => {
  testWith('root')('stop fails if a process survives SIGKILL', async () => {
    const host = await Host.create();
    await mkdir(host.paths.run_dir, { recursive: true });
    // PID 1 ignores SIGKILL from inside its namespace, which simulates a process blocked in the kernel.
    const script = `
      start=$(cut -d' ' -f22 /proc/1/stat)
      echo '{"qemu":{"pid":1,"start_time":'$start'},"promoted":true}' > ${host.paths.processes}
      ${process.execPath} ${inject('kemari')} stop; echo "stop $?"
      ${process.execPath} ${inject('kemari')} demote; echo "demote $?"
      kill -0 1 && echo alive`;
    const result = await execa('unshare', ['--pid', '--fork', '--mount-proc', 'bash', '-c', script], {
      // The stop uses its whole timeout.
      env: { ...host.env, OCF_RESKEY_CRM_meta_timeout: '15000' },
      extendEnv: false,
      reject: false,
    });
    expect(result.stdout.split('\n')).toEqual(['stop 1', 'demote 1', 'alive']);
    expect(result.stderr).toMatch(/ocf-exit-reason:processes? 1 of vm1 outlived SIGKILL/);
  });
});

describe('stale lock files', () => {
  test('start succeeds after all processes were killed', async () => {
    const host = await started(inSync);
    await host.awaitScore('1000');
    await eventually('QEMU is in the process record', async () => (await host.record()).qemu !== undefined);
    const { supervisor, engine, qemu } = await host.record();
    send('SIGKILL', supervisor, engine, qemu);
    await eventually('all are gone', () => [supervisor, engine, qemu].every((one) => one && !isAlive(one)));
    for (const file of [host.paths.lock, host.paths.supervisor_socket, host.paths.processes])
      expect(existsSync(file)).toBe(true);
    for (const file of [host.paths.processes, host.paths.state, host.paths.spec])
      await writeFile(`${file}.new`, 'half a fi');
    expect(await host.run('monitor')).toMatchObject({ code: 7 });
    expect(await host.run('start')).toMatchObject({ code: 0, reason: undefined });
    await host.awaitScore('1000');
    expect(await host.run('stop')).toMatchObject({ code: 0 });
  });
});

describe('validation before the resource exists', () => {
  test('no meta attribute is needed, on any level', async () => {
    const host = await Host.create();
    const bare = {
      OCF_RESKEY_CRM_meta_on_node: '',
      OCF_RESKEY_CRM_meta_timeout: '',
      OCF_RESOURCE_INSTANCE: '',
    };
    for (const level of ['0', '10'])
      expect(await host.run('validate-all', { ...bare, OCF_CHECK_LEVEL: level })).toMatchObject({ code: 0 });
    for (const meta of ['notify', 'promotable', 'master_max', 'clone_max'])
      expect(
        await host.run('validate-all', { ...bare, [`OCF_RESKEY_CRM_meta_${meta}`]: 'false' }),
      ).toMatchObject({ code: 0 });
  });
});

describe('metadata access', () => {
  testWith('root')('works for an unprivileged user with an empty environment', async () => {
    await chmod(dirname(inject('kemari')), 0o755);
    const nobody = ['--reuid=65534', '--regid=65534', '--clear-groups'];
    const result = await execa('setpriv', [...nobody, process.execPath, inject('kemari'), 'meta-data'], {
      env: {},
      extendEnv: false,
    });
    expect(result.stdout).toContain('<resource-agent name="vm"');
    expect(result.stderr).toBe('');
  });
});

describe('transition aborts', () => {
  test('the score is written only when it changes', async () => {
    const host = await started(inSync);
    await host.awaitScore('1000');
    await eventually(
      'the node state attribute is published',
      async () => (await host.attribute('kemari-vm1-disk')) !== undefined,
    );
    const before = await writes(host, 'master-vm1');
    const shown = await writes(host, 'kemari-vm1-disk');
    for (const action of ['monitor', 'demote', 'start', 'reload-agent', 'notify', 'monitor'])
      expect(await host.run(action)).toMatchObject({ code: 0 });
    // Wait for several supervisor ticks.
    await sleep(3000);
    expect(await writes(host, 'master-vm1')).toEqual(before);
    expect(await writes(host, 'kemari-vm1-disk')).toEqual(shown);
    await host.setEngineScript({});
    await host.run('promote');
    await host.run('promote');
    await host.awaitScore('10000');
    await sleep(2000);
    expect(await writes(host, 'master-vm1')).toEqual([...before, 'master-vm1=10000']);
  });
});

describe('process detection', () => {
  test('does not depend on process names or external tools', async () => {
    const host = await started(protectedPrimary, { disguise: 'other' });
    await host.awaitScore('10000');
    await eventually('QEMU is in the process record', async () => (await host.record()).qemu !== undefined);
    const { engine, qemu } = await host.record();
    for (const pid of [engine?.pid, qemu?.pid]) {
      expect(await readFile(`/proc/${pid ?? ''}/comm`, 'utf8')).toBe('other\n');
      expect(await readFile(`/proc/${pid ?? ''}/cmdline`, 'utf8')).toMatch(/^other\0/);
    }
    const blind = { PATH: '/nowhere' };
    expect(await host.run('monitor', blind)).toMatchObject({ code: 8 });
    send('SIGKILL', (await host.record()).supervisor);
    expect(await host.run('monitor', blind)).toMatchObject({ code: 8 });
    expect(await host.run('stop', blind)).toMatchObject({ code: 0 });
    for (const one of [engine, qemu]) expect(one && isAlive(one)).toBe(false);
  });

  test('stop does not kill a process that reuses a recorded PID', async () => {
    const host = await Host.create();
    const other = execa('sleep', ['600']);
    await mkdir(host.paths.run_dir, { recursive: true });
    await writeFile(
      host.paths.processes,
      JSON.stringify({ engine: { pid: other.pid, start_time: 1 }, promoted: true }),
    );
    expect((await host.run('monitor')).code).toBe(9);
    expect(await host.run('stop')).toMatchObject({ code: 0 });
    expect(other.exitCode).toBeNull();
    other.kill();
    await other.catch(() => undefined);
  });
});
