// An action that times out, and a restart of Pacemaker on one node after the other, must not end the guest.
import { beforeAll, beforeEach, expect, test } from 'vitest';
import { startCluster, stopCluster } from '../../lab/node-changes.js';
import { stall } from '../../lab/stall.js';
import type { Traffic } from '../../lab/traffic/traffic.js';
import { startTraffic, useProtectedGuest } from '../hooks.js';
import { ProtectedGuest, RESOURCE } from '../protected-guest.js';

let guest: ProtectedGuest;
beforeAll(async () => {
  guest = await ProtectedGuest.hosts();
  await guest.create();
});
useProtectedGuest(() => guest);
let boots: number;
beforeEach(async () => {
  boots = await guest.coldBoots();
});

const pcs = (line: string, node = 'n1') => guest.lab.node(node).run(['pcs', ...line.split(' ')]);

/** Checks that the operation has timed out, and that the guest has outlived Pacemaker's recovery. */
async function expectSurvival(traffic: Traffic, operation: string, node = 'n1'): Promise<void> {
  await guest.lab.idle(node);
  expect(await guest.coldBoots()).toBe(boots);
  await traffic.answered(50);
  const failures = await guest.lab.node(node).run(['crm_mon', '--one-shot', '--output-as=xml']);
  expect(failures).toMatch(new RegExp(`<failure op_key="${RESOURCE}_${operation}"[^>]* status="Timed Out"`));
  await pcs('resource cleanup', node);
  await guest.lab.idle(node);
}

test('both hosts stall until the level 20 monitor has timed out', async () => {
  const traffic = await startTraffic(guest);
  await stall(guest.lab, { nodes: guest.lab.nodes, seconds: 35, from: 'the level 20 monitor' });
  await expectSurvival(traffic, 'monitor_31000');
});

test('the same stall does not count towards a migration-threshold of 1', async () => {
  await pcs('resource defaults update migration-threshold=1');
  const traffic = await startTraffic(guest);
  await stall(guest.lab, { nodes: guest.lab.nodes, seconds: 35, from: 'the level 20 monitor' });
  await expectSurvival(traffic, 'monitor_31000');
  await pcs('resource defaults update migration-threshold=');
});

test('Pacemaker is restarted on one host after the other', async () => {
  const [traffic, primary] = [await startTraffic(guest), await guest.primary()];
  for (const node of [primary, guest.other(primary)]) {
    await stopCluster(guest.lab, node);
    await startCluster(guest.lab, node);
  }
  await guest.protected();
  expect(await guest.coldBoots()).toBe(boots);
  await traffic.answered(50);
});

// A busy DC runs one action at a time, so the next two stalls last for two timeouts.
test('the probes time out on both hosts', async () => {
  await pcs(`resource op add ${RESOURCE} monitor interval=0s timeout=11s --force`);
  await guest.lab.idle('n1');
  const traffic = await startTraffic(guest);
  const cause = () => pcs(`resource refresh ${RESOURCE}`);
  await stall(guest.lab, {
    nodes: guest.lab.nodes,
    seconds: 26,
    from: 'an action with a timeout of 11 s',
    cause,
  });
  await expectSurvival(traffic, 'monitor_0');
});

test('a reload times out on both hosts', async () => {
  await pcs(`resource update ${RESOURCE} op reload-agent interval=0s timeout=10s`);
  await guest.lab.idle('n1');
  const traffic = await startTraffic(guest);
  const cause = () => pcs(`resource update ${RESOURCE} log_level=debug`);
  await stall(guest.lab, { nodes: guest.lab.nodes, seconds: 24, from: 'a reload', cause });
  // Pacemaker records a failed reload as a probe.
  await expectSurvival(traffic, 'monitor_0');
});

test('a start that times out is repeated without a cleanup', async () => {
  const secondary = guest.other(await guest.primary());
  await pcs(`resource update ${RESOURCE} op start interval=0s timeout=11s`);
  await pcs(`node standby ${secondary} --wait`);
  const cause = () => pcs(`node unstandby ${secondary}`);
  await stall(guest.lab, {
    nodes: [secondary],
    seconds: 14,
    from: 'an action with a timeout of 11 s',
    cause,
  });
  const failures = () => guest.lab.node('n1').run(['crm_mon', '--one-shot', '--output-as=xml']);
  await expect.poll(failures, { timeout: 60_000 }).toContain(`<failure op_key="${RESOURCE}_start_0"`);
  await guest.protected();
  await pcs(`resource update ${RESOURCE} op start interval=0s timeout=120s`);
});

test('a monitor and the demote of an unprotected guest time out', async () => {
  const [traffic, primary] = [await startTraffic(guest), await guest.primary()];
  await pcs(`resource update ${RESOURCE} op demote interval=0s timeout=10s`);
  await pcs(`node standby ${guest.other(primary)} --wait`);
  await guest.state(primary, ['solo']);
  await stall(guest.lab, { nodes: [primary], seconds: 33, from: 'the level 0 monitor' });
  await expectSurvival(traffic, 'demote_0');
  await pcs(`node unstandby ${guest.other(primary)}`);
});

test("the secondary's monitor times out while it has the last copy", async () => {
  const [traffic, primary] = [await startTraffic(guest), await guest.primary()];
  const secondary = guest.other(primary);
  // The primary fails while the stop of the secondary is held back.
  const finale = () => guest.lab.power.crash(primary);
  await stall(guest.lab, { nodes: [secondary], seconds: 31, from: "the secondary's monitor", finale });
  await guest.promotedOn(secondary);
  await expectSurvival(traffic, 'monitor_10000', secondary);
});
