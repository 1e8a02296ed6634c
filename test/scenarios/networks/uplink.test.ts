// Faults of the guest's network on one cluster. The interface has a filter, so each engine has an nft process.
// Repeated faults double a node's hold time until its instance restarts. The order of the tests keeps that time short.
import { setTimeout as sleep } from 'node:timers/promises';
import { beforeAll, expect, test } from 'vitest';
import {
  cutUplink,
  GUEST_BRIDGE,
  GUEST_UPLINK,
  recreateBridge,
  restoreUplink,
} from '../../lab/guest-network.js';
import { domainXml, writeDomain } from '../../lab/kemari/domain.js';
import { createCommand, moveCommand } from '../../lab/kemari/resource.js';
import { switchPort } from '../../lab/networks.js';
import { ClusterActions } from '../cluster-actions.js';
import { startTraffic, useProtectedGuest } from '../hooks.js';
import { ProtectedGuest, RESOURCE } from '../protected-guest.js';

const WAIT = { timeout: 90_000, interval: 300 };
/** Longer than a switchover needs to begin. */
const QUIET_MS = 5000;
const NO_CARRIER = `on kvm1: ${GUEST_UPLINK} has no carrier`;

let guest: ProtectedGuest;
beforeAll(async () => {
  guest = await ProtectedGuest.hosts();
  const xml = domainXml().replace('</interface>', "<filterref filter='no-mac-spoofing'/>$&");
  await writeDomain(guest.lab, RESOURCE, xml);
  await guest.lab.node('n1').run(createCommand(RESOURCE));
});
useProtectedGuest(() => guest);

const shell = (node: string, line: string) => guest.lab.node(node).run(['sh', '-ec', line]);
const awaitCheck = (node: string) => shell(node, 'kemari status --check --wait --timeout 90');

const awaitRefusal = (node: string) =>
  expect.poll(() => shell(node, `attrd_updater -Q -n master-${RESOURCE}`), WAIT).toContain('-INFINITY');

/** Waits until `kemari status --check` fails with this text. */
async function expectFailedCheck(node: string, text: string): Promise<void> {
  const check = async () => {
    const { exit_code, stdout } = await guest.lab.exec(node, ['kemari', 'status', '--check']);
    return exit_code === 1 ? stdout : '';
  };
  await expect.poll(check, WAIT).toContain(text);
}

async function begin() {
  const primary = await guest.primary();
  await awaitCheck(primary);
  const [traffic, actions] = [await startTraffic(guest), await ClusterActions.since(guest.lab)];
  return { primary, secondary: guest.other(primary), traffic, actions };
}

/** Waits for the switchover that `fault` causes, and prints when the secondary has resumed the guest. */
async function expectSwitchover(secondary: string, fault: () => Promise<unknown>): Promise<void> {
  const promotions = await guest.hotPromotions();
  const began_ms = Date.now();
  await fault();
  await expect.poll(() => guest.hotPromotions(), { ...WAIT, interval: 50 }).toBeGreaterThan(promotions);
  console.log(`switchover: ${Date.now() - began_ms} ms`);
  await guest.promotedOn(secondary);
}

test('the guest leaves a primary without a carrier, and stays away', async () => {
  const { primary, secondary, traffic, actions } = await begin();
  await expectSwitchover(secondary, () => cutUplink(guest.lab, primary));
  await traffic.answered(50);
  await expectFailedCheck(
    secondary,
    `${primary} cannot take over: the guest would be unreachable ${NO_CARRIER}`,
  );
  await restoreUplink(guest.lab, primary);
  await awaitCheck(secondary);
  expect(await actions.list()).toEqual([`demote ${primary}`, `promote ${secondary}`]);
});

test('a secondary without a carrier refuses a move, but survives the primary', async () => {
  const { primary, secondary, traffic, actions } = await begin();
  await cutUplink(guest.lab, secondary);
  for (const node of [primary, secondary])
    await expectFailedCheck(node, `would be unreachable ${NO_CARRIER}`);
  await awaitRefusal(secondary);
  const metrics = await shell(secondary, 'kemari metrics');
  for (const name of ['network_up', 'vm_protected']) expect(metrics).toContain(`kemari_${name}{vm="vm1"} 0`);
  expect((await guest.lab.exec(primary, moveCommand(RESOURCE, secondary))).stderr).toContain(
    'Unable to move',
  );
  expect(await actions.list()).toEqual([]);
  await guest.lab.power.crash(primary);
  await guest.promotedOn(secondary);
  await restoreUplink(guest.lab, secondary);
  await traffic.answered(50);
  expect(await guest.coldBoots()).toBe(1);
});

test('the loss of the link outweighs a preference until STP forwards, but neither maintenance mode nor a ban', async () => {
  const { primary, secondary, traffic, actions } = await begin();
  const clone = `${RESOURCE}-clone`;
  await shell(primary, `pcs constraint location add home ${clone} ${primary} INFINITY`);
  await shell(primary, 'pcs property set maintenance-mode=true');
  await cutUplink(guest.lab, primary);
  await sleep(QUIET_MS);
  await shell(
    primary,
    `pcs resource ban ${clone} ${secondary} --promoted; pcs property set maintenance-mode=false`,
  );
  await sleep(QUIET_MS);
  expect(await actions.list()).toEqual([]);
  await expectSwitchover(secondary, () => shell(primary, `crm_resource --clear --resource ${clone}`));
  await traffic.answered(50);
  await sleep(QUIET_MS);
  expect(await actions.list()).toEqual([`demote ${primary}`, `promote ${secondary}`]);
  // The switch port has a carrier at once, but listens and learns for 30 s.
  const onSwitch = (line: string) => guest.lab.hub.run(line.split(' '));
  await onSwitch('ip link set lan type bridge stp_state 1 forward_delay 1500');
  await restoreUplink(guest.lab, primary);
  const port = () => onSwitch(`bridge link show dev ${switchPort(primary, 'lan')}`);
  await expect.poll(port, WAIT).toContain('state learning');
  await guest.promotedOn(primary, WAIT.timeout);
  expect(await port()).toContain('state forwarding');
  await onSwitch('ip link set lan type bridge stp_state 0');
  await onSwitch('ip link set lan type bridge forward_delay 0');
  await traffic.answered(50);
  await shell(primary, 'pcs constraint remove home');
});

test('a secondary without a carrier takes over from a primary that enters standby', async () => {
  const { primary, secondary, traffic } = await begin();
  await cutUplink(guest.lab, secondary);
  await awaitRefusal(secondary);
  await shell(primary, `pcs node standby ${primary}`);
  await guest.promotedOn(secondary);
  await restoreUplink(guest.lab, secondary);
  await traffic.answered(50);
  await shell(secondary, `crm_resource --wait; pcs node unstandby ${primary}`);
});

test('nothing moves while both nodes have lost the link, or while it flaps', async () => {
  const { primary, secondary, traffic, actions } = await begin();
  const onBoth = (change: typeof cutUplink) =>
    Promise.all([primary, secondary].map((node) => change(guest.lab, node)));
  await onBoth(cutUplink);
  await expectFailedCheck(secondary, `the guest is unreachable ${NO_CARRIER}`);
  await sleep(QUIET_MS);
  // The nodes take turns.
  for (const node of [secondary, primary, secondary]) {
    await restoreUplink(guest.lab, node);
    await sleep(3000);
    await cutUplink(guest.lab, node);
  }
  await onBoth(restoreUplink);
  await traffic.answered(50);
  expect(await actions.list()).toEqual([]);
});

test('each engine repairs its port and its filter, and the guest survives a power failure', async () => {
  const { primary, secondary, traffic, actions } = await begin();
  for (const node of [primary, secondary]) {
    await recreateBridge(guest.lab, node);
    await expect
      .poll(() => shell(node, 'ip link show dev kvm1'), WAIT)
      .toContain(`master ${GUEST_BRIDGE} state U`);
    const owner = await shell(node, 'pidof nft');
    await shell(node, `kill -KILL ${owner}`);
    await expect.poll(() => shell(node, 'pidof nft || :'), WAIT).not.toMatch(new RegExp(`^(${owner})?$`));
    await expect.poll(() => shell(node, 'nft list ruleset'), WAIT).toContain(guest.ethernet_address);
    await traffic.answered(50);
  }
  await awaitCheck(primary);
  expect(await actions.list()).toEqual([]);
  await guest.lab.power.crash(primary);
  await guest.promotedOn(secondary);
  await traffic.answered(50);
});

test('a primary that loses its uplink together with the sync link keeps the guest', async () => {
  const { primary, traffic, actions } = await begin();
  const networks = ['lan', 'sync'] as const;
  await Promise.all(networks.map((network) => guest.lab.power.cut(primary, network)));
  await guest.state(primary, ['solo']);
  await Promise.all(networks.map((network) => guest.lab.power.uncut(primary, network)));
  await traffic.answered(50);
  expect(await actions.list()).toEqual([]);
});

test('a bridge without an uplink is a fault only if the other node has one', async () => {
  const { primary, secondary, traffic, actions } = await begin();
  const uplink = (node: string, master: string) => shell(node, `ip link set ${GUEST_UPLINK} ${master}`);
  await expectSwitchover(secondary, () => uplink(primary, 'nomaster'));
  await traffic.answered(50);
  await expectFailedCheck(secondary, `would be unreachable on kvm1: ${GUEST_BRIDGE} has no uplink`);
  await uplink(secondary, 'nomaster');
  await expect.poll(() => shell(secondary, 'kemari status'), WAIT).toContain('kvm1 isolated');
  await awaitCheck(secondary);
  for (const node of [secondary, primary]) await uplink(node, `master ${GUEST_BRIDGE}`);
  await traffic.answered(50);
  expect(await actions.list()).toEqual([`demote ${primary}`, `promote ${secondary}`]);
});
