// Ordinary pcs commands on a resource that the README's command created. One connection must survive all of them.
// The tests share one cluster and build on each other. KEMARI_TEST_DEBIAN=trixie runs them on Pacemaker 3.0.
import { afterAll, beforeAll, expect, test } from 'vitest';
import type { Finding } from '../../../src/doctor/finding.js';
import { moveCommand } from '../../lab/kemari/resource.js';
import { startCluster, stopCluster } from '../../lab/node-changes.js';
import { waitFor } from '../../lab/wait-for.js';
import { startTraffic } from '../hooks.js';
import { ProtectedGuest } from '../protected-guest.js';

const WAIT = { timeout_ms: 120_000, interval_ms: 500 };

let guest: ProtectedGuest;
beforeAll(async () => {
  const debian = process.env['KEMARI_TEST_DEBIAN'];
  guest = await ProtectedGuest.hosts({ links: 2, qdevice: true, sync_attributes: false, debian });
  await guest.lab.node('n1').run(['pcs', 'property', 'set', 'no-quorum-policy=freeze']);
  await guest.create();
});
afterAll(() => guest.lab.down());

const shell = (line: string, node = 'n1') =>
  guest.lab.node(node).run(['sh', '-ec', line], { timeout_ms: WAIT.timeout_ms });

/** Runs the steps, and checks that Pacemaker has left the primary running and that a connection has survived. */
async function withoutDemotion(steps: (primary: string, secondary: string) => Promise<void>): Promise<void> {
  const primary = await guest.protected();
  const demotions = async () =>
    (await shell('cat /var/log/pacemaker/pacemaker.log', primary)).split('Result of demote operation').length;
  const [before, connection] = [await demotions(), await startTraffic(guest)];
  await steps(primary, guest.other(primary));
  await guest.lab.settled(WAIT.timeout_ms);
  expect(await guest.protected()).toBe(primary);
  expect(await demotions()).toBe(before);
  await connection.answered(20);
}

async function doctor(): Promise<{ exit_code: number | undefined; problems: Finding[] }> {
  const { exit_code, stdout } = await guest.lab.exec('n1', ['kemari', 'doctor', '--json']);
  return {
    exit_code,
    problems: (JSON.parse(stdout) as Finding[]).filter(({ verdict }) => verdict !== 'good'),
  };
}

const check = () => guest.lab.exec('n1', ['kemari', 'status', '--check']);

const lastOperation = (node: string) =>
  shell(`cibadmin -Q --xpath "//node_state[@uname='${node}']//lrm_rsc_op[@id='vm1_last_0']"`, node);

const hasLogLevel = (node: string, level: string) =>
  waitFor(
    `log_level=${level} on ${node}`,
    async () => (await shell('cat /run/kemari/vm1/parameters', node)).includes(`log_level=${level}`),
    WAIT,
  );

test('doctor and status pass after the short command, but not while the quorum device is down', async () => {
  await shell('kemari status --wait --timeout 60');
  expect(await doctor()).toEqual({ exit_code: 0, problems: [] });
  expect((await check()).exit_code).toBe(0);
  await guest.lab.qnetd.stop();
  await waitFor('a failed check', async () => (await check()).exit_code === 1, WAIT);
  expect((await check()).stdout).toMatch(/HAZARD +the quorum device does not vote/);
  expect(await doctor()).toMatchObject({ exit_code: 1, problems: [{ about: 'quorum', verdict: 'bad' }] });
  await guest.lab.qnetd.start(guest.lab.nodes.map((name) => guest.lab.node(name)));
  await waitFor('a passed check', async () => (await check()).exit_code === 0, WAIT);
});

test('an update right after a refresh is a reload', () =>
  withoutDemotion(async (primary) => {
    const update = 'crm_resource -r vm1 --set-parameter log_level --parameter-value';
    await shell(`pcs resource refresh vm1; ${update} debug`);
    await hasLogLevel(primary, 'debug');
    // This update reaches the CIB while the probes run.
    await shell(`crm_resource --refresh -r vm1 & sleep 0.3; ${update} info; wait`);
    await hasLogLevel(primary, 'info');
  }));

test('an update is a reload after a refresh and a rejoin of the other node', () =>
  withoutDemotion(async (primary, secondary) => {
    await shell('pcs resource refresh vm1; crm_resource --wait');
    await waitFor(
      'the reload',
      async () => (await lastOperation(primary)).includes('operation="start"'),
      WAIT,
    );
    await stopCluster(guest.lab, secondary);
    await startCluster(guest.lab, secondary);
    await shell('pcs resource update vm1 log_level=debug', primary);
    await hasLogLevel(primary, 'debug');
  }));

test('an update is a reload after a restart of Pacemaker in maintenance mode', () =>
  withoutDemotion(async (primary, secondary) => {
    await shell('pcs property set maintenance-mode=true');
    await guest.lab.idle(primary);
    await stopCluster(guest.lab, primary);
    await startCluster(guest.lab, primary);
    await waitFor('the probe', async () => (await lastOperation(primary)).includes('rc-code="8"'), WAIT);
    await shell('pcs resource update vm1 log_level=info; pcs property set maintenance-mode=false', secondary);
    await hasLogLevel(primary, 'info');
  }));

test('a switchover in the transition of the reload after a refresh loses no action', async () => {
  // On the DC, a cancellation always reaches the controller before the executor has answered the reload's own.
  const { dc: secondary = '' } = await guest.lab.status('n1');
  if ((await guest.protected()) === secondary) {
    await shell(moveCommand('vm1', guest.other(secondary)).join(' '));
    await guest.lab.settled(WAIT.timeout_ms);
  }
  expect(await guest.protected()).not.toBe(secondary);
  const connection = await startTraffic(guest);
  // The delay puts the constraint into the transition that reloads the secondary.
  await shell('crm_attribute --name transition-delay --update 8s');
  await shell(`crm_resource --refresh -r vm1 -N ${secondary}`);
  const requestsReload = async () => (await lastOperation(secondary)).includes('kemari-reload-after-probe');
  await waitFor('the request for the reload', requestsReload, WAIT);
  await shell(`crm_resource --move --promoted -r vm1-clone -N ${secondary}`);
  await shell('crm_attribute --name transition-delay --delete');
  await guest.promotedOn(secondary, WAIT.timeout_ms);
  await shell('pcs resource clear vm1-clone');
  await guest.lab.settled(WAIT.timeout_ms);
  expect(await guest.protected()).toBe(secondary);
  const logs = await Promise.all(
    guest.lab.nodes.map((node) => shell('cat /var/log/pacemaker/pacemaker.log', node)),
  );
  expect(logs.join('')).toMatch(/Reload +vm1:\d +\( *Unpromoted -> Promoted/);
  expect(logs.join('')).not.toContain('Action lost');
  await connection.answered(20);
});

test('a storage clone that starts on the returning node leaves the primary alone', () =>
  withoutDemotion(async (_, secondary) => {
    await shell('pcs resource create fs ocf:pacemaker:Dummy clone --wait');
    await shell('pcs constraint order fs-clone then vm1-clone');
    await shell(`pcs node standby ${secondary} --wait; pcs node unstandby ${secondary} --wait`);
  }));

/** Prefers the secondary while it is in standby. The guest must move there by a switchover once it is protected. */
async function preferAbsentNode(
  score: string,
  whileAbsent?: (primary: string) => Promise<unknown>,
): Promise<void> {
  const primary = await guest.protected();
  const preferred = guest.other(primary);
  const boots = async () => (await guest.promotions()) - (await guest.hotPromotions());
  const [connection, before] = [await startTraffic(guest), await boots()];
  await shell(`pcs node standby ${preferred} --wait`);
  await shell(`pcs constraint location vm1-clone prefers ${preferred}=${score}`);
  await whileAbsent?.(primary);
  await shell(`pcs node unstandby ${preferred}`);
  await guest.promotedOn(preferred, WAIT.timeout_ms);
  await guest.protected();
  await shell(`pcs constraint remove location-vm1-clone-${preferred}-${score}`);
  await connection.answered(20);
  expect(await boots()).toBe(before);
}

test('a preference for an absent node keeps the guest', () => preferAbsentNode('INFINITY'));

test("with an operator's low stickiness, a preference for an absent node keeps the guest too", async () => {
  await shell('pcs resource meta vm1-clone resource-stickiness=100');
  await preferAbsentNode('INFINITY', (primary) => {
    const score = `attrd_updater -Q -n master-vm1 -N ${primary}`;
    return waitFor('the top score', async () => (await shell(score)).includes('1000000'), WAIT);
  });
  await shell('pcs resource meta vm1-clone resource-stickiness=INFINITY');
});

test('with a colocation with the storage, a finite preference keeps the guest', async () => {
  await shell('pcs constraint colocation add vm1-clone with fs-clone');
  await preferAbsentNode('50000');
});

test("an operator's interleave=false is kept and reported, and the remedy works", () =>
  withoutDemotion(async () => {
    await shell('pcs resource meta vm1-clone interleave=false; kemari status --wait --timeout 60');
    const { exit_code, stdout } = await check();
    const [, remedy = ''] = /HAZARD .* without interleave.*\n +next step +(.*)/.exec(stdout) ?? [];
    expect([exit_code, (await doctor()).problems.map((one) => one.remedy)]).toEqual([1, [remedy]]);
    await shell(remedy);
    expect((await check()).exit_code).toBe(0);
  }));

test('the quorum device lets the secondary take over after a power cut', async () => {
  const primary = await guest.protected();
  const connection = await startTraffic(guest);
  await guest.lab.power.crash(primary);
  await guest.promotedOn(guest.other(primary), WAIT.timeout_ms);
  await connection.answered(20);
});
