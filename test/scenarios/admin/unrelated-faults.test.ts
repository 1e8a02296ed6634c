// Conditions that have nothing to do with the guest's health must neither reboot it nor block its failover.
import { beforeAll, expect, onTestFinished, test } from 'vitest';
import { parseCib } from '../../../src/pacemaker/cib.js';
import { fencedNodes } from '../../../src/pacemaker/fencing-history.js';
import { dummyClones } from '../../fixtures/unrelated-resources.js';
import { ask } from '../../lab/kemari/guest-shell.js';
import { GUEST_ADDRESS, INTERFACES } from '../../lab/networks.js';
import { waitFor } from '../../lab/wait-for.js';
import { startTraffic, useProtectedGuest } from '../hooks.js';
import { ProtectedGuest, RESOURCE } from '../protected-guest.js';

const WAIT = { timeout_ms: 90_000 };
const HALF_AN_HOUR_MS = 1_800_000;
const SERVICE_PORT = 7000;
const SCRIPT = '/etc/kemari/vm1-service';
/** Holds the port that the script checks. */
const PORT_FILE = '/run/service-port';
const FAILURES = '/run/service-failures';
const CHECK = `#!/bin/bash
port=$(cat ${PORT_FILE} 2>/dev/null || echo ${SERVICE_PORT})
timeout 3 bash -c "exec 3<>/dev/tcp/${GUEST_ADDRESS}/$port && echo 'time 0' >&3 && read -r -u 3" 2>/dev/null && exit
echo >>${FAILURES}
printf 'no answer from the caf\\351'
exit 1
`;

let guest: ProtectedGuest;
beforeAll(async () => {
  guest = await ProtectedGuest.hosts();
  for (const [index, name] of guest.lab.nodes.entries()) {
    const node = guest.lab.node(name);
    await node.run(['install', '-D', '-m', '755', '/dev/null', SCRIPT]);
    await node.run(['tee', SCRIPT], { input: CHECK });
    const address = GUEST_ADDRESS.replace(/\d+$/, String(241 + index));
    await node.run(['ip', 'address', 'add', `${address}/24`, 'dev', 'br0']);
  }
  await guest.create({}, { monitor_scripts: SCRIPT });
  const monitor = ['monitor', 'interval=3s', 'timeout=20s', 'role=Promoted', 'OCF_CHECK_LEVEL=20'];
  await guest.lab.node('n1').run(['pcs', 'resource', 'op', 'remove', `${RESOURCE}-monitor-interval-31s`]);
  await guest.lab.node('n1').run(['pcs', 'resource', 'op', 'add', RESOURCE, ...monitor]);
});
useProtectedGuest(() => guest);

test('a script that fails because of a slow sync link does not reboot the guest', async () => {
  const primary = await guest.primary();
  const node = guest.lab.node(primary);
  const failures = async () => (await node.run(['sh', '-c', `touch ${FAILURES}; wc -l <${FAILURES}`])).trim();
  await node.run(['rm', '-f', FAILURES]);
  const shaper = ['dev', INTERFACES.sync, 'root'];
  await node.run([
    'tc',
    'qdisc',
    'add',
    ...shaper,
    'tbf',
    'rate',
    '8mbit',
    'burst',
    '64kb',
    'latency',
    '400ms',
  ]);
  onTestFinished(async () => {
    await guest.lab.exec(primary, ['tc', 'qdisc', 'del', ...shaper]);
  });
  const filled = ask(guest.lab, SERVICE_PORT, 'fill 32');
  await waitFor('two failures of the script', async () => Number(await failures()) >= 2, WAIT);
  expect((await guest.engine(primary)).state).toBe('protected');
  await node.run(['tc', 'qdisc', 'del', ...shaper]);
  expect(await filled).toBe('fill 32');
  await guest.protected();
  expect(await guest.supervisorLogs()).not.toContain('the guest is unhealthy');
  expect(await guest.promotions()).toBe(1);
});

test('a dead service is detected, and its message reaches the CIB as ASCII', async () => {
  const primary = await guest.primary();
  const node = guest.lab.node(primary);
  await node.run(['tee', PORT_FILE], { input: String(SERVICE_PORT + 1) });
  const failure = await waitFor(
    'the monitor failure',
    async () => (await guest.lab.status(primary)).failures.find(({ exit_code }) => exit_code === 9),
    WAIT,
  );
  await node.run(['rm', PORT_FILE]);
  expect(failure.exit_reason).toBe(`monitor script ${SCRIPT} failed (exit 1): no answer from the caf\uFFFD`);
  expect(await node.run(['cibadmin', '--query', '--scope', 'status'])).toContain(String.raw`caf\ufffd`);
  await waitFor('the reboot', async () => (await guest.promotions()) === 2, WAIT);
  await guest.protected();
  await node.run(['pcs', 'resource', 'cleanup', RESOURCE]);
  await guest.lab.settled(WAIT.timeout_ms);
});

test('a CIB of 1 MB with U+FFFD blocks neither running unprotected nor a failover', async () => {
  const { lab } = guest;
  lab.status_timeout_ms = WAIT.timeout_ms;
  const create = (scope: string, input: string) =>
    lab.node('n1').run(['cibadmin', '--create', '--scope', scope, '--xml-pipe'], { input });
  // Probes of all the clones would take minutes.
  const bans = lab.nodes.map(
    (node) =>
      `<rsc_location id="dummies-${node}" rsc-pattern="^dummy" node="${node}" score="-INFINITY" resource-discovery="never"/>`,
  );
  await create('constraints', `<constraints>${bans.join('')}</constraints>`);
  const notes = Array.from({ length: 30 }, (_, number) => [`note${number}`, 'caf&#xFFFD;'] as const);
  await create('resources', `<resources>${dummyClones(400, Object.fromEntries(notes))}</resources>`);
  const cib = await lab.node('n1').run(['cibadmin', '--query']);
  expect(cib.length).toBeGreaterThan(1_000_000);
  expect(cib).toContain('\uFFFD');
  const traffic = await startTraffic(guest);

  const primary = await guest.protected();
  const secondary = guest.other(primary);
  await lab.power.cut(secondary, 'sync');
  await guest.state(primary, ['solo'], WAIT.timeout_ms);
  await lab.power.uncut(secondary, 'sync');
  await guest.protected();
  await lab.settled(WAIT.timeout_ms);

  await lab.power.crash(primary);
  await guest.promotedOn(secondary, WAIT.timeout_ms);
  await traffic.answered(50);
  expect(await guest.hotPromotions()).toBe(1);

  // The age of a fencing record matters, so it must not depend on the time zone.
  const history = ['env', 'TZ=EST5', 'stonith_admin', '--history', '*', '--verbose', '--output-as=xml'];
  const fenced_ms = fencedNodes(parseCib(await lab.node(secondary).run(history))).get(primary) ?? 0;
  expect(Math.abs(fenced_ms - Date.now())).toBeLessThan(HALF_AN_HOUR_MS);
});
