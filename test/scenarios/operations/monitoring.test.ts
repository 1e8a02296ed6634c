// status, doctor, top, metrics and syslog on one cluster.
import { readFile } from 'node:fs/promises';
import { beforeAll, expect, onTestFinished, test } from 'vitest';
import dashboard from '../../../packaging/monitoring/dashboard.json' with { type: 'json' };
import type { Finding } from '../../../src/doctor/finding.js';
import type { Protection } from '../../../src/monitoring/overview.js';
import { domainXml, writeDomain } from '../../lab/kemari/domain.js';
import { ask } from '../../lab/kemari/guest-shell.js';
import { SYNC_KEY } from '../../lab/kemari/install.js';
import { createCommand } from '../../lab/kemari/resource.js';
import { INTERFACES } from '../../lab/networks.js';
import { waitFor } from '../../lab/wait-for.js';
import { startTraffic, useProtectedGuest } from '../hooks.js';
import { ProtectedGuest, RESOURCE } from '../protected-guest.js';
import { METRICS_PORT, MONITORING, startDaemon, startPrometheus } from './prometheus.js';

const WAIT = { timeout_ms: 180_000, interval_ms: 1000 };
const SHELL_PORT = 7001;
const SYSLOG = '/var/log/syslog-datagrams';

/** Stands in for the journal, on its socket in the node's own /run. */
const SYSLOG_SERVER = `
import os, socket
os.makedirs('/run/systemd/journal', exist_ok=True)
server = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
server.bind('/run/systemd/journal/dev-log')
log = open('${SYSLOG}', 'ab', buffering=0)
while True: log.write(server.recv(65536) + b'\\n')`;

const DOMAIN = domainXml({ dirty_pages_per_second: 200 })
  .replace('</cmdline>', ' kemari.shell=1 kemari.modules=pvpanic-mmio,virtio_console</cmdline>')
  .replace('<devices>', '<on_crash>preserve</on_crash><devices>')
  .replace(
    '</devices>',
    `<panic model='isa'/><channel type='unix'><target type='virtio' name='org.qemu.guest_agent.0'/></channel></devices>`,
  );

let guest: ProtectedGuest;
beforeAll(async () => {
  guest = await ProtectedGuest.hosts();
  const { lab } = guest;
  for (const node of lab.nodes) await startDaemon(lab, node, ['python3', '-c', SYSLOG_SERVER]);
  await writeDomain(lab, RESOURCE, DOMAIN);
  await lab.node('n1').run(createCommand(RESOURCE, { force_stop: 'true' }));
});
useProtectedGuest(() => guest);

/** Runs a command line and prints the session, which is the source of the examples in the manual. */
async function shell(node: string, line: string) {
  const result = await guest.lab.exec(node, ['sh', '-c', line], WAIT);
  console.log([`${node}# ${line}`, result.stderr, result.stdout].filter(Boolean).join('\n'));
  return result;
}

/** Waits until `kemari status` on the node gives this state, with a matching reason. */
function awaitState(node: string, state: Protection['state'], reason = /(?:)/): Promise<Protection> {
  const probe = async () => {
    const { stdout } = await guest.lab.exec(node, ['kemari', 'status', RESOURCE, '--json']);
    const { protection } = JSON.parse(stdout) as { protection: Protection };
    if (protection.state === state && reason.test(protection.reason ?? '')) return protection;
    throw new Error(JSON.stringify(protection));
  };
  return waitFor(`${node} to report ${state}`, probe, WAIT);
}

const crmMon = (node: string) => guest.lab.node(node).run(['crm_mon', '-1A']);
const awaitCrmMon = (node: string, text: RegExp) =>
  waitFor(`${text.source} in crm_mon`, async () => text.test(await crmMon(node)), WAIT);

async function findings(node: string, about: string): Promise<Finding[]> {
  const { stdout } = await guest.lab.exec(node, ['kemari', 'doctor', '--json']);
  return (JSON.parse(stdout) as Finding[]).filter((finding) => finding.about === about);
}

async function roles(): Promise<[primary: string, secondary: string]> {
  const primary = await guest.primary();
  return [primary, guest.other(primary)];
}

test('both nodes report the protected VM, and doctor checks the host', async () => {
  const [primary, secondary] = await roles();
  expect((await shell(secondary, 'kemari status --wait --timeout 120')).exit_code).toBe(0);
  await awaitCrmMon(secondary, /kemari-protection-vm1\s+: protected since/);
  const { stdout } = await shell(primary, 'kemari status');
  const [summary = ''] = stdout.split('\n\n');
  expect(summary).toMatch(/^vm1: protected since \d{4}-.*Z$/m);
  expect(summary).toMatch(new RegExp(`${primary} +primary, protected`));
  expect(summary).toMatch(new RegExp(`${secondary} +secondary, in sync`));
  expect(stdout).not.toMatch(/last error|generation|score/);
  expect((await shell(primary, 'kemari status --verbose')).stdout).toMatch(/generation +\d+[^]*score +\d+/);
  expect((await shell(secondary, 'kemari status --check')).stdout.split('\n')[0]).toBe(
    summary.split('\n')[0],
  );
  expect(await shell(primary, 'kemari status vm9 --wait')).toMatchObject({ exit_code: 1 });

  const doctor = (await shell(primary, 'kemari doctor')).stdout;
  for (const check of ['KVM', 'tracker', 'memory']) expect(doctor).toContain(`  ${check} on ${primary}: `);
  expect(doctor).toContain(`ok    bridges on ${primary}: found br0`);
  expect(doctor).toContain(`ok    sync key on ${primary}: `);
  expect(doctor).toMatch(new RegExp(`sync link to ${secondary}: MTU 1500, round trip to [\\d.]+ [\\d.]+ ms`));

  const mtu = (bytes: string) =>
    guest.lab.node(secondary).run(['ip', 'link', 'set', INTERFACES.sync, 'mtu', bytes]);
  await mtu('9000');
  const [link] = await findings(secondary, `sync link to ${primary}`).finally(() => mtu('1500'));
  expect(link).toMatchObject({ verdict: 'weak' });
  expect(link?.says).toContain('packets of 9000 bytes are lost');
});

test('top draws five graphs at 80x24 and restores the terminal', async () => {
  const [primary, secondary] = await roles();
  await startTraffic(guest);
  const tmux = (node: string, ...args: string[]) => guest.lab.node(node).run(['tmux', '-u', ...args]);
  const awaitScreen = (node: string, text: RegExp) =>
    waitFor(
      `${text.source} on the screen`,
      async () => {
        const screen = await tmux(node, 'capture-pane', '-p');
        if (text.test(screen)) return screen;
        throw new Error(screen);
      },
      WAIT,
    );
  const command = 'echo before; kemari top; echo "exit $?"; stty -a | grep -o " icanon"; exec cat';
  for (const node of [primary, secondary])
    await tmux(node, 'new-session', '-d', '-x', '80', '-y', '24', command);

  const screen = await awaitScreen(primary, /link .*[▁-█]{20} max/);
  console.log(screen);
  expect(screen.split('\n')[0]).toMatch(/^kemari top .* q: quit$/);
  for (const series of ['pause', 'output delay', 'checkpoints', 'dirty pages', 'link']) {
    const peak = new RegExp(`^  ${series} .*█.* max +([\\d.]+)k?$`, 'm').exec(screen)?.[1];
    expect(Number(peak), series).toBeGreaterThan(0);
  }
  await awaitScreen(secondary, new RegExp(`vm1: protected[^]*The guest runs on ${primary}`));
  await tmux(primary, 'resize-window', '-x', '60', '-y', '10');
  await awaitScreen(primary, /^kemari top[^]*^(?=.{59}$) {2}link .* max/m);

  for (const [node, key] of [
    [primary, 'q'],
    [secondary, 'C-c'],
  ] as const) {
    await tmux(node, 'send-keys', key);
    await awaitScreen(node, /^before\nexit 0\n icanon/);
    await tmux(node, 'kill-server');
  }
  expect((await shell(primary, 'kemari top')).stderr).toContain('needs a terminal');
});

test('promtool accepts the metrics and the rules', async () => {
  const [primary] = await roles();
  const checks = [
    'kemari metrics --output /tmp/kemari.prom && promtool check metrics </tmp/kemari.prom',
    `promtool check rules ${MONITORING}/alerts.yml`,
    'promtool test rules /run/project/test/scenarios/operations/alert-cases.yml',
  ];
  for (const line of checks) expect(await shell(primary, line)).toMatchObject({ exit_code: 0 });
  const { stdout } = await shell(primary, "kemari metrics | grep -v '^#'");
  expect(stdout).toContain('kemari_vm_protected{vm="vm1"} 1');
});

test('a cut sync link fires the alert, and every report clears after the repair', async () => {
  const { lab } = guest;
  const [primary, secondary] = await roles();
  await startTraffic(guest);
  const query = await startPrometheus(lab);
  // These two report the earlier events of this cluster.
  const firing = async () =>
    (await query('ALERTS{alertstate="firing",alertname!~"KemariColdBoot|KemariFailedOver"}')).map(
      ({ metric }) => metric['alertname'],
    );
  await waitFor(
    'both nodes in Prometheus',
    async () => (await query('kemari_vm_protected == 1')).length === 2,
    WAIT,
  );
  expect(await lab.node('n1').run(['ss', '-Hltn', `sport = ${METRICS_PORT}`])).toMatch(
    /^\S+ +\d+ +\d+ +127\.0\.0\.1:\d+ [^\n]*$/,
  );
  expect(await firing()).toEqual([]);
  const boots = () => query('ALERTS{alertstate="firing",alertname="KemariColdBoot"}');
  await waitFor('the alert for the first boot', async () => (await boots()).length === 1, WAIT);

  // Every panel has data, except that this VM has no initial sync, no witness, no hazard, no delay and no backup.
  for (const { title, targets } of dashboard.panels) {
    const expression = targets[0]?.expr.replaceAll('$vm', 'vm1').replaceAll('$__rate_interval', '1m') ?? '';
    // Whether the VM has failed over depends on the earlier tests.
    if (title.includes('failover')) continue;
    if (/sync|Witness|hazards|Delayed|backup/.test(title)) expect(await query(expression)).toEqual([]);
    else await waitFor(`data for "${title}"`, async () => (await query(expression)).length === 1, WAIT);
  }

  await guest.forbidSolo(primary);
  await lab.power.cut(secondary, 'sync');
  await awaitState(secondary, 'frozen', /guest output is suspended: .*n\d/);
  await shell(secondary, 'kemari status --check');
  await waitFor('the frozen alert', async () => (await firing()).includes('KemariFrozen'), WAIT);
  await guest.allowSolo(primary);
  for (const node of lab.nodes) await awaitState(node, 'unprotected', new RegExp(secondary));
  expect((await shell(secondary, 'kemari status --check')).exit_code).toBe(1);
  expect((await shell(primary, 'kemari status --wait --timeout 1')).stderr).toContain('timed out after 1 s');
  await awaitCrmMon(secondary, /kemari-protection-vm1\s+: unprotected since .*Z: /);
  await awaitCrmMon(secondary, /the guest has no replica yet: /);
  await shell(secondary, 'crm_mon -1A');
  await waitFor('the unprotected alert', async () => (await firing()).includes('KemariUnprotected'), WAIT);

  const promotions = await guest.promotions();
  const waiting = shell(secondary, 'kemari status --wait');
  await lab.power.uncut(secondary, 'sync');
  expect(await waiting).toMatchObject({ exit_code: 0 });
  await waitFor('the alerts to end', async () => (await firing()).length === 0, WAIT);
  await waitFor('no failed action', async () => (await lab.status(primary)).failures.length === 0, WAIT);
  for (const node of lab.nodes) expect((await guest.engine(node)).last_error).toBeNull();
  await lab.settled(WAIT.timeout_ms);
  expect([await guest.primary(), await guest.promotions()]).toEqual([primary, promotions]);

  const syslog = (await readFile(lab.onDisk(primary, SYSLOG), 'utf8'))
    .split('\n')
    .filter((line) => line.includes(' kemari['));
  console.log(syslog.join('\n'));
  expect(syslog.join('\n')).toMatch(
    /^<29>.*: vm1: state: primary, frozen, generation \d+$[^]*: vm1: fencing: [^]*: vm1: state: primary, solo[^]*: vm1: protection: protected$/m,
  );
});

test('a node in standby and a refused replica are given as the reason', async () => {
  const { lab } = guest;
  const [primary, secondary] = await roles();
  await lab.node(primary).run(['pcs', 'node', 'standby', secondary, '--wait']);
  await awaitState(secondary, 'unprotected', /is in standby/);
  const away = await shell(secondary, 'kemari status');
  expect(away.exit_code).toBe(7);
  expect(away.stdout).toContain(`next step    pcs node unstandby ${secondary}`);
  expect((await lab.exec(secondary, ['kemari', 'status', '--json'])).stdout).toBe('[]');

  await lab.node(secondary).run(['sh', '-ec', `cp -p ${SYNC_KEY} /tmp/key; kemari keygen --force`]);
  onTestFinished(async () => {
    await lab.node(secondary).run(['cp', '-p', '/tmp/key', SYNC_KEY]);
    await lab
      .node(primary)
      .run(['sh', '-ec', `pcs node standby ${secondary} --wait; pcs node unstandby ${secondary}`]);
  });
  await lab.node(primary).run(['pcs', 'node', 'unstandby', secondary]);
  for (const node of lab.nodes) {
    await awaitState(node, 'unprotected', /sync keys differ/);
    const [finding] = await findings(node, 'resource vm1');
    expect(finding).toMatchObject({ verdict: 'bad' });
    expect(finding?.says).toContain('not protected');
  }
  await shell(secondary, 'kemari status --check');
});

test('a killed QEMU is named as the cause until the cleanup', async () => {
  const [primary, secondary] = await roles();
  await guest.killQemu(primary);
  await guest.promotedOn(secondary, WAIT.timeout_ms);
  await awaitState(secondary, 'protected');
  await awaitCrmMon(secondary, /kemari-failure-vm1\s+: .*Z: .*QEMU/);
  expect((await shell(secondary, 'kemari status --check')).stdout).toMatch(
    new RegExp(`last failure ${primary}, .*QEMU`),
  );
  const [finding] = await findings(secondary, 'resource vm1');
  expect(finding?.says).toMatch(/failed on n\d: .*QEMU/);
  await shell(secondary, 'pcs resource cleanup vm1');
  await waitFor('the cause to go', async () => !(await crmMon(secondary)).includes('kemari-failure'), WAIT);
});

test('a silent guest agent and a panic are reported on the other node', async () => {
  const { lab } = guest;
  const [primary, secondary] = await roles();
  await waitFor('the guest to boot', async () => (await ask(lab, SHELL_PORT, 'echo up')) === 'up', WAIT);
  // The stand-in agent echoes each request, which contains the id, while /mute does not exist.
  // It first discards the waiting requests: the supervisor has given up on them, so a reply would not start its check.
  const agent =
    'while read -r -t 1 line; do :; done; while read -r line; do test -e /mute || { echo "$line"; echo >>/answered; }; done';
  await ask(lab, SHELL_PORT, `exec 3<>$(echo /dev/vport*p1); (${agent}) <&3 >&3 2>/dev/null & echo started`);
  await waitFor(
    'a request to the agent',
    async () => (await ask(lab, SHELL_PORT, 'test -e /answered; echo $?')) === '0',
    WAIT,
  );
  await awaitState(primary, 'protected');
  await ask(lab, SHELL_PORT, 'echo >/mute; echo done');
  const silent = await awaitState(secondary, 'unhealthy', /guest agent has stopped answering/);
  expect(silent.next_step).toMatch(/^start qemu-guest-agent in the guest/);
  await ask(lab, SHELL_PORT, 'busybox rm /mute; echo done');
  await awaitState(secondary, 'protected');

  // The next deep monitor would fail and restart the guest before the operator does.
  await lab.node(primary).run(['pcs', 'resource', 'op', 'remove', `${RESOURCE}-monitor-interval-31s`]);
  await lab.settled(WAIT.timeout_ms);
  await ask(lab, SHELL_PORT, '(busybox sleep 1; echo c >/proc/sysrq-trigger) & echo done');
  const { next_step } = await awaitState(secondary, 'crashed', /the guest panicked/);
  expect((await shell(secondary, 'kemari status --check')).exit_code).toBe(1);
  expect((await shell(primary, 'kemari metrics | grep ^kemari_guest_crashes')).stdout).toMatch(/ 1$/);
  expect(await guest.supervisorLogs()).toContain('the guest panicked or its watchdog expired (crash 1 ');
  expect(await shell(primary, next_step?.split('run: ')[1] ?? 'false')).toMatchObject({ exit_code: 0 });
  await awaitState(secondary, 'protected');
  await waitFor('the guest to answer', async () => (await ask(lab, SHELL_PORT, 'echo up')) === 'up', WAIT);
});

test('a disabled VM passes the check unless it is named', async () => {
  await shell('n1', 'pcs resource disable vm1-clone --wait');
  await awaitState('n1', 'stopped');
  expect((await shell('n1', 'kemari status --check')).exit_code).toBe(0);
  expect((await shell('n1', 'kemari status vm1 --check')).exit_code).toBe(1);
  await waitFor('the attribute to go', async () => !(await crmMon('n1')).includes('kemari-protection'), WAIT);
});
