import { chmod, readFile, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { limits } from '../../../src/common/limits.js';
import { readStatus } from '../../../src/supervisor/client/read-status.js';
import { identify } from '../../../src/common/process-identity.js';
import { eventually } from '../../fixtures/eventually.js';
import { Host, type ActionResult } from '../../fixtures/host.js';
import { send } from '../../fixtures/send.js';

const inSync = { role: 'secondary', state: 'in-sync', generation: 2 };
const protectedPrimary = { role: 'primary', state: 'protected', generation: 2 };
const frozen = { role: 'primary', state: 'frozen', generation: 2 };
const recurring = { OCF_RESKEY_CRM_meta_interval: '31000' };
const level10 = { ...recurring, OCF_CHECK_LEVEL: '10' };
const level20 = { ...recurring, OCF_CHECK_LEVEL: '20' };
const PASSING = 'echo run >> "$(dirname "$0")/ran"; exit 0';
const FAILING = 'echo run >> "$(dirname "$0")/ran"; echo no answer from the web server >&2; exit 3';

/** Writes a script. @returns its path. */
async function script(host: Host, name: string, body: string): Promise<string> {
  const path = join(host.folder, name);
  await writeFile(path, `#!/bin/sh\n${body}\n`);
  await chmod(path, 0o755);
  return path;
}

async function runs(host: Host): Promise<number> {
  const text = await readFile(join(host.folder, 'ran'), 'utf8').catch(() => '');
  return text.split('\n').length - 1;
}

/** How long guest output has flowed without interruption. */
function flowingMs(status: Readonly<Record<string, unknown>>): number {
  return (status['flow'] as { flowing_ms: number | null }).flowing_ms ?? 0;
}

async function started(status: Readonly<Record<string, unknown>>, more = {}): Promise<Host> {
  const host = await Host.create({ status, ...more });
  await host.run('start');
  return host;
}

const engineCommands = async (host: Host): Promise<string[]> =>
  (await host.journal())
    .filter((line) => line.startsWith('{'))
    .map((line) => (JSON.parse(line) as { command: string }).command)
    .filter((command) => command !== 'check-guest');

/** Repeats the monitor, because a script failure counts only after output has flowed for a while. */
async function monitorUntil(
  host: Host,
  env: Readonly<Record<string, string>>,
  code: number,
): Promise<ActionResult> {
  let last = await host.run('monitor', env);
  await eventually(`monitor says ${code}`, async () => {
    if (last.code !== code) last = await host.run('monitor', env);
    return last.code === code;
  });
  return last;
}

test('level 10 queries QEMU in both roles, and level 0 does not', async () => {
  for (const [status, code] of [
    [protectedPrimary, 8],
    [inSync, 0],
  ] as const) {
    const host = await started(status);
    expect(await host.run('monitor', recurring)).toMatchObject({ code });
    expect(await host.journal()).toEqual(['start']);
    expect(await host.run('monitor', level10)).toMatchObject({ code, reason: undefined });
    expect(await host.journal()).toEqual(['start', '{"command":"check-guest"}']);
  }
});

test('a guest that QEMU stopped fails the monitor, and demote shuts it down', async () => {
  const message = 'QEMU stopped the guest in state internal-error; see the QEMU log';
  const host = await started(protectedPrimary, {
    refuse: { 'check-guest': { code: 'guest-broken', message } },
  });
  expect(await host.run('monitor', recurring)).toMatchObject({ code: 8 });
  expect(await host.run('monitor', level10)).toMatchObject({ code: 9, reason: message });
  expect(await host.run('demote')).toMatchObject({ code: 0 });
  expect(await engineCommands(host)).toEqual(['press-power-button']);
});

test('an engine that refuses the check or is busy does not fail the monitor', async () => {
  const refuse = { 'check-guest': { code: 'bad-request', message: 'unknown variant' } };
  const refusing = await started(protectedPrimary, { refuse });
  expect(await refusing.run('monitor', level10)).toMatchObject({ code: 8 });
  const busy = await started(protectedPrimary, { mute: 'check-guest' });
  expect(await busy.run('monitor', { ...level10, OCF_RESKEY_CRM_meta_timeout: '8000' })).toMatchObject({
    code: 8,
  });
});

test("level 20 runs the scripts in sequence on the primary, with the action's environment", async () => {
  const host = await started(protectedPrimary);
  const first = await script(host, 'first', PASSING);
  const second = await script(
    host,
    'second',
    'echo "$OCF_RESOURCE_INSTANCE $OCF_RESKEY_config $0" >> "$(dirname "$0")/ran"',
  );
  const env = { ...level20, OCF_RESKEY_monitor_scripts: `${first}  ${second}` };
  expect(await host.run('monitor', { ...env, OCF_CHECK_LEVEL: '10' })).toMatchObject({ code: 8 });
  expect(await runs(host)).toBe(0);
  expect(await host.run('monitor', env)).toMatchObject({ code: 8, reason: undefined });
  expect(await readFile(join(host.folder, 'ran'), 'utf8')).toBe(`run\nvm1 ${host.config} ${second}\n`);
  await host.setEngineScript({ status: inSync });
  await eventually('a secondary', async () => (await host.run('monitor', env)).code === 0);
  const before = await runs(host);
  expect(await host.run('monitor', env)).toMatchObject({ code: 0 });
  expect(await runs(host)).toBe(before);
});

test('an unhealthy guest fails the monitor, is shut down by demote, and boots again', async () => {
  const host = await started(protectedPrimary);
  await host.awaitScore('10000');
  const scripts = `${await script(host, 'sick', FAILING)} ${await script(host, 'well', 'touch "$0.ran"')}`;
  const env = { ...level20, OCF_RESKEY_monitor_scripts: scripts };
  const found = await monitorUntil(host, env, 9);
  expect(found.reason).toMatch(/^monitor script \S+\/sick failed \(exit 3\): no answer from the web server$/);
  // Only level 20 reports the failure, so Pacemaker applies the recovery of that monitor.
  expect(await host.run('monitor', recurring)).toMatchObject({ code: 8 });
  expect(await host.run('demote')).toMatchObject({ code: 0, reason: undefined });
  expect(await engineCommands(host)).toEqual(['press-power-button']);
  expect(await host.state()).toMatchObject({ generation: 2, owner: 'n1', role: 'secondary', sync: 'clean' });
  await host.awaitScore(undefined);
  expect(await host.run('monitor')).toMatchObject({ code: 7 });
  expect(await host.run('stop')).toMatchObject({ code: 0 });
  await host.setEngineScript({});
  expect(await host.run('start')).toMatchObject({ code: 0 });
  await host.awaitScore('10');
  expect(await host.run('promote')).toMatchObject({ code: 0 });
  expect(await host.journal()).toContain('{"command":"promote","mode":"cold","generation":3}');
});

test('demote forces an unresponsive unhealthy guest off, immediately with force_stop', async () => {
  for (const [env, expected] of [
    [{ OCF_RESKEY_CRM_meta_timeout: '10000' }, ['press-power-button', 'end-guest']],
    [
      { OCF_RESKEY_CRM_meta_timeout: '10000', OCF_RESKEY_shutdown_mode: 'agent' },
      ['agent-shutdown', 'end-guest'],
    ],
    [{ OCF_RESKEY_force_stop: 'true' }, ['end-guest']],
  ] as const) {
    const host = await started(protectedPrimary, { deaf: true });
    const sick = { ...level20, OCF_RESKEY_monitor_scripts: await script(host, 'sick', FAILING) };
    await monitorUntil(host, sick, 9);
    expect(await host.run('demote', env)).toMatchObject({ code: 0 });
    expect(await engineCommands(host)).toEqual(expected);
    expect(await host.state()).toMatchObject({ sync: 'clean' });
  }
});

test('demote proceeds normally if the peer does not acknowledge the forced stop', async () => {
  const host = await started(protectedPrimary, { deaf: true, endless: true });
  const sick = { ...level20, OCF_RESKEY_monitor_scripts: await script(host, 'sick', FAILING) };
  await monitorUntil(host, sick, 9);
  const env = { OCF_RESKEY_force_stop: 'true', OCF_RESKEY_CRM_meta_timeout: '8000' };
  expect(await host.run('demote', env)).toMatchObject({ code: 0 });
  expect(await engineCommands(host)).toEqual(['end-guest', 'demote']);
});

test('a guest that has recovered is switched over', async () => {
  const host = await started(protectedPrimary);
  const path = await script(host, 'moody', FAILING);
  const env = { ...level20, OCF_RESKEY_monitor_scripts: path };
  await monitorUntil(host, env, 9);
  await script(host, 'moody', PASSING);
  expect(await host.run('monitor', env)).toMatchObject({ code: 8 });
  expect(await host.run('demote')).toMatchObject({ code: 0 });
  expect(await engineCommands(host)).toEqual(['demote']);
});

test.each([
  ['by hand', { OCF_CHECK_LEVEL: '20' }],
  ['by a monitor with on-fail=ignore', { ...level20, OCF_RESKEY_CRM_meta_on_fail: 'ignore' }],
])('a guest found unhealthy %s is still switched over', async (_, asked) => {
  const host = await started(protectedPrimary);
  const env = { ...asked, OCF_RESKEY_monitor_scripts: await script(host, 'sick', FAILING) };
  await monitorUntil(host, env, 9);
  expect(await host.run('demote')).toMatchObject({ code: 0 });
  expect(await engineCommands(host)).toEqual(['demote']);
});

test('a script that cannot run gives a degraded result without recovery', async () => {
  const host = await started(protectedPrimary);
  const env = { ...level20, OCF_RESKEY_monitor_scripts: '/nowhere/script' };
  const shown = await monitorUntil(host, env, 191);
  expect(shown.reason).toContain('monitor script /nowhere/script cannot be run');
  expect(await host.run('monitor', { ...env, OCF_RESKEY_monitor_scripts: 'relative' })).toMatchObject({
    code: 8,
  });
  expect(await host.run('demote')).toMatchObject({ code: 0 });
  expect(await engineCommands(host)).toEqual(['demote']);
});

test('a hung script and its children are killed within the monitor timeout', async () => {
  const host = await started(protectedPrimary);
  const path = await script(host, 'slow', 'sh -c \'echo $$ >> "$0.pid"; exec sleep 600\' "$0" & wait');
  const env = { ...level20, OCF_RESKEY_monitor_scripts: path, OCF_RESKEY_CRM_meta_timeout: '7000' };
  const found = await monitorUntil(host, env, 9);
  expect(found.reason).toMatch(/slow timed out after \d s/);
  const pids = (await readFile(`${path}.pid`, 'utf8')).trim().split('\n').map(Number);
  await eventually('all child processes exit', () => pids.every((pid) => identify(pid) === undefined));
});

test('a script that is killed externally is inconclusive', async () => {
  const host = await started(protectedPrimary);
  const path = await script(host, 'shot', 'kill -KILL $$');
  const env = { ...level20, OCF_RESKEY_monitor_scripts: path };
  const found = await monitorUntil(host, env, 191);
  expect(found.reason).toMatch(/shot was killed by SIGKILL/);
});

test('a busy engine leaves enough time for the scripts', async () => {
  const host = await started(protectedPrimary, { mute: 'check-guest' });
  const env = { ...level20, OCF_RESKEY_monitor_scripts: await script(host, 'slow', 'sleep 2') };
  await eventually('output has flowed for 8 s', async () => flowingMs(await host.status()) > 8000);
  expect(await host.run('monitor', { ...env, OCF_RESKEY_CRM_meta_timeout: '9000' })).toMatchObject({
    code: 8,
    reason: undefined,
  });
});

test('a script timeout is inconclusive if the host was slow', async () => {
  const host = await started(protectedPrimary);
  const env = { ...level20, OCF_RESKEY_monitor_scripts: await script(host, 'slow', 'sleep 600') };
  await eventually('output has flowed for 8 s', async () => flowingMs(await host.status()) > 8000);
  // The first degraded result is not reported.
  await host.run('monitor', { ...env, OCF_RESKEY_monitor_scripts: '/nowhere/script' });
  const { supervisor } = await host.record();
  send('SIGSTOP', supervisor);
  const connections = async () =>
    (await readFile('/proc/net/unix', 'utf8')).split(host.paths.supervisor_socket).length;
  const before = await connections();
  const monitoring = host.run('monitor', { ...env, OCF_RESKEY_CRM_meta_timeout: '9000' });
  // The monitor's time starts to count only after Node.js has loaded it.
  await eventually('the monitor has connected', async () => (await connections()) > before);
  await sleep(4000);
  send('SIGCONT', supervisor);
  const monitored = await monitoring;
  expect(monitored).toMatchObject({ code: 191 });
  expect(monitored.reason).toContain('inconclusive, because too little of the monitor timeout was left');
  expect(await host.run('demote')).toMatchObject({ code: 0 });
  expect(await engineCommands(host)).toEqual(['demote']);
});

test('a script timeout is inconclusive if the monitor stalled during an earlier script', async () => {
  const host = await started(protectedPrimary);
  // The parent of a script is timeout(1), whose parent is the monitor.
  const stall = 'monitor=$(ps -o ppid= -p $PPID); kill -STOP $monitor; (sleep 6; kill -CONT $monitor) &';
  const scripts = [await script(host, 'stall', stall), await script(host, 'next', 'sleep 1')];
  const env = { ...level20, OCF_RESKEY_monitor_scripts: scripts.join(' ') };
  await eventually('output has flowed for 8 s', async () => flowingMs(await host.status()) > 8000);
  // The first degraded result is not reported.
  await host.run('monitor', { ...env, OCF_RESKEY_monitor_scripts: '/nowhere/script' });
  const monitored = await host.run('monitor', { ...env, OCF_RESKEY_CRM_meta_timeout: '9000' });
  expect(monitored).toMatchObject({ code: 191 });
  expect(monitored.reason).toMatch(/^inconclusive, because this host stalled: .*next timed out/);
  expect(await host.status()).toMatchObject({ sick: null });
});

test('a script timeout is inconclusive if no program starts on the host', async () => {
  const host = await started(protectedPrimary);
  const env = { ...level20, OCF_RESKEY_monitor_scripts: await script(host, 'slow', 'sleep 600') };
  await script(host, 'bin/true', 'sleep 5');
  await eventually('output has flowed for 8 s', async () => flowingMs(await host.status()) > 8000);
  const monitored = await monitorUntil(host, { ...env, OCF_RESKEY_CRM_meta_timeout: '9000' }, 191);
  expect(monitored.reason).toMatch(/^inconclusive, because this host stalled/);
  expect(await host.status()).toMatchObject({ sick: null });
});

test('script output is truncated', async () => {
  const host = await started(protectedPrimary);
  const path = await script(host, 'loud', 'yes complaint | head -c 3000000; exit 1');
  const found = await monitorUntil(host, { ...level20, OCF_RESKEY_monitor_scripts: path }, 9);
  expect(found.reason).toContain('complaint complaint');
  expect(found.stderr.length).toBeLessThan(20_000);
});

test('scripts are skipped or ignored while guest output is suspended', async () => {
  const host = await started(frozen);
  const sick = await script(host, 'sick', FAILING);
  const env = { ...level20, OCF_RESKEY_monitor_scripts: sick };
  expect(await host.run('monitor', env)).toMatchObject({ code: 8 });
  expect(await runs(host)).toBe(0);
  await host.setEngineScript({ status: protectedPrimary });
  await eventually('protected', async () => (await host.status())['promotion_score'] === '10000');
  await eventually('the script runs', async () => {
    await host.run('monitor', env);
    return (await runs(host)) > 0;
  });
  // The link fails and recovers while the script runs.
  const fake = join(host.folder, 'lib', 'fake.json');
  const now = (status: object) =>
    `echo '${JSON.stringify({ status })}' > ${fake}.new; mv ${fake}.new ${fake}; sleep 1`;
  const flapping = await script(host, 'flapping', `${now(frozen)}; ${now(protectedPrimary)}; exit 1`);
  await monitorUntil(host, env, 9);
  await script(host, 'sick', PASSING);
  expect(await host.run('monitor', env)).toMatchObject({ code: 8 });
  expect(await host.run('monitor', { ...env, OCF_RESKEY_monitor_scripts: flapping })).toMatchObject({
    code: 8,
  });
});

test('a script failure is ignored if packets wait for an ack meanwhile', async () => {
  const host = await started(protectedPrimary);
  await eventually('settled output', async () => {
    const { flow } = readStatus(await host.status());
    return (flow.flowing_ms ?? 0) > limits.flow_settle_ms;
  });
  await host.setEngineScript({ status: { ...protectedPrimary, held_packets: 2 } });
  const env = { ...level20, OCF_RESKEY_monitor_scripts: await script(host, 'late', 'sleep 1.2; exit 28') };
  const monitored = await host.run('monitor', env);
  expect(monitored.code).toBe(8);
  expect(monitored.stderr).toContain('ignored, because guest output was delayed');
});

test('promote waits for the scripts after a boot, but not after a failover', async () => {
  const cold = await Host.create();
  await cold.setAttribute('kemari-vm1-disk', 'n2', '0:-:none:secondary');
  const booting = await script(
    cold,
    'booting',
    FAILING.replace('exit 3', '[ "$(wc -l < "$(dirname "$0")/ran")" -ge 3 ]'),
  );
  const env = { OCF_RESKEY_monitor_scripts: booting };
  await cold.run('start', env);
  expect(await cold.run('promote', env)).toMatchObject({ code: 0, reason: undefined });
  expect(await runs(cold)).toBe(3);

  const hot = await started(inSync);
  await hot.setEngineScript({});
  expect(
    await hot.run('promote', { OCF_RESKEY_monitor_scripts: await script(hot, 'sick', FAILING) }),
  ).toMatchObject({ code: 0 });
  expect(await runs(hot)).toBe(0);
});

test('a failed boot fails the promote, and demote shuts the guest down', async () => {
  const host = await Host.create();
  await host.setAttribute('kemari-vm1-disk', 'n2', '0:-:none:secondary');
  const env = { OCF_RESKEY_monitor_scripts: await script(host, 'sick', FAILING) };
  await host.run('start', env);
  await host.awaitScore('5');
  const promoted = await host.run('promote', { ...env, OCF_RESKEY_CRM_meta_timeout: '14000' });
  expect(promoted.code).toBe(1);
  expect(promoted.reason).toContain('the guest did not come up in time: monitor script');
  expect(await host.run('demote')).toMatchObject({ code: 0 });
  expect(await engineCommands(host)).toEqual(['promote', 'press-power-button']);
});

test('a missing or non-executable script is a missing requirement', async () => {
  const host = await Host.create();
  const plain = await script(host, 'plain', PASSING);
  await chmod(plain, 0o644);
  for (const [path, why] of [
    ['/nowhere/script', 'ENOENT'],
    [plain, 'EACCES'],
    [host.folder, 'not a regular file'],
  ] as const) {
    const env = { OCF_RESKEY_monitor_scripts: path };
    for (const [action, level] of [
      ['validate-all', '10'],
      ['start', '0'],
    ] as const) {
      const refused = await host.run(action, { ...env, OCF_CHECK_LEVEL: level });
      expect(refused.code).toBe(5);
      expect(refused.reason).toContain(`monitor script ${path} cannot be run on this host (${why})`);
    }
    expect(await host.run('validate-all', env)).toMatchObject({ code: 0 });
  }
});

test('a host health warning lowers the score of a protected guest until it clears', async () => {
  const host = await started(protectedPrimary);
  await host.awaitScore('10000');
  const path = await script(host, 'disks', 'echo "sda is failing"; exit 1');
  const env = { ...level20, OCF_RESKEY_host_scripts: path };
  // A probe does not change the score.
  expect(await host.run('monitor', { OCF_CHECK_LEVEL: '20', OCF_RESKEY_host_scripts: path })).toMatchObject({
    code: 8,
  });
  expect(await host.run('monitor', env)).toMatchObject({ code: 8 });
  await host.awaitScore('500');
  expect((await host.status())['host_trouble']).toMatch(
    /^host script \S+\/disks failed \(exit 1\): sda is failing$/,
  );
  await host.setEngineScript({ status: inSync });
  await host.awaitScore('100');
  await host.setEngineScript({ status: { ...protectedPrimary, state: 'solo' } });
  await host.awaitScore('10000');
  await host.setEngineScript({ status: protectedPrimary });
  await host.awaitScore('500');
  await script(host, 'disks', PASSING);
  expect(await host.run('monitor', env)).toMatchObject({ code: 8 });
  await host.awaitScore('10000');
});

test('a hung smartctl neither blocks the monitor nor clears a warning', async () => {
  const host = await started(protectedPrimary);
  const disk = async (body: string) => {
    // Monitors would otherwise reuse the previous result.
    await rm(join(host.folder, 'run', '.smart.json'), { force: true });
    await script(
      host,
      'bin/smartctl',
      `case "$*" in *--scan*) echo '{"devices":[{"name":"/dev/sda","type":"sat"}]}' ;; *) ${body} ;; esac`,
    );
  };
  await disk(`echo '{"smart_status":{"passed":false}}'`);
  expect(await host.run('monitor', level20)).toMatchObject({ code: 8 });
  await host.awaitScore('500');
  // The child survives signals to its parent. It exits when the test directory is removed.
  await disk('while [ -e "$0" ]; do sleep 0.1; done & wait');
  expect(await host.run('monitor', level20)).toMatchObject({ code: 8 });
  expect((await host.status())['host_trouble']).toMatch(/^\/dev\/sda failed its SMART health check/);
  await disk(`echo '{"smart_status":{"passed":true}}'`);
  expect(await host.run('monitor', level20)).toMatchObject({ code: 8 });
  await host.awaitScore('10000');
});
