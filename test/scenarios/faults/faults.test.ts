// Fails one component at a time. The client must see no rollback and lose no reply. The tests share one cluster.
import { beforeAll, expect, test } from 'vitest';
import { GUEST_ADDRESS } from '../../lab/networks.js';
import { COUNTER_PORT } from '../../lab/traffic/traffic.js';
import { waitFor } from '../../lab/wait-for.js';
import { ClusterActions } from '../cluster-actions.js';
import { ProtectedGuest, RESOURCE } from '../protected-guest.js';
import { useProtectedGuest, startTraffic } from '../hooks.js';

let guest: ProtectedGuest;
beforeAll(async () => {
  guest = await ProtectedGuest.hosts();
  await guest.create();
});
useProtectedGuest(() => guest);

test('without KVM the guest runs under TCG, and the status says why', async () => {
  const { accel, accel_reason } = await guest.engine(await guest.primary());
  if (accel === 'kvm') expect(accel_reason).toBeNull();
  else expect(accel_reason).toMatch(/KVM/);
});

test('after a hang of the primary engine, the replica is promoted before any restart', async () => {
  const primary = await guest.primary();
  const secondary = guest.other(primary);
  const { generation } = await guest.engine(primary);
  const traffic = await startTraffic(guest);
  const actions = await ClusterActions.since(guest.lab);
  await guest.lab.node(primary).run(['bash', '-c', 'kill -STOP $(pidof kemari-engine)']);
  await guest.promotedOn(secondary, 120_000);
  await traffic.answered(100);
  expect(await guest.protected()).toBe(secondary);
  expect((await guest.engine(secondary)).generation).toBe(generation + 1);
  expect(await actions.beforePromotionOf(secondary)).toEqual([`demote ${primary}`]);
});

/** Asks the guest to reboot or power off. */
async function sendPowerCommand(how: 'reboot' | 'poweroff'): Promise<void> {
  const script = `exec 3<>/dev/tcp/${GUEST_ADDRESS}/${COUNTER_PORT}; echo ${how} >&3; sleep 1`;
  expect((await guest.lab.client.exec(['bash', '-c', script])).exit_code).toBe(0);
}

/** Waits for the first reply after a boot, which resets the counter to 1. */
async function firstAnswer(): Promise<string> {
  return waitFor(
    'the guest to boot',
    async () => {
      const script = `exec 3<>/dev/tcp/${GUEST_ADDRESS}/${COUNTER_PORT}; echo 1 >&3; read -r -t 3 line <&3; echo "$line"`;
      const { stdout } = await guest.lab.client.exec(['bash', '-c', script], { timeout_ms: 5000 });
      return stdout === '' ? undefined : stdout;
    },
    { timeout_ms: 120_000 },
  );
}

test('a promoted guest can reboot under the same engine, and is protected after it', async () => {
  const primary = await guest.primary();
  const { engine_id, generation } = await guest.engine(primary);
  await sendPowerCommand('reboot');
  expect(await firstAnswer()).toMatch(/^1 [1-9]$/);
  expect(await guest.protected()).toBe(primary);
  expect(await guest.engine(primary)).toMatchObject({ engine_id, generation });
});

test('a guest that powers off is cold-booted, not resumed from its replica', async () => {
  const { generation } = await guest.engine(await guest.primary());
  const before = await guest.hotPromotions();
  await sendPowerCommand('poweroff');
  expect(await firstAnswer()).toMatch(/^1 [1-9]$/);
  const primary = await guest.protected();
  expect((await guest.engine(primary)).generation).toBeGreaterThan(generation);
  expect(await guest.hotPromotions()).toBe(before);
});

test('promotion of an incomplete replica fails with an exit reason', async () => {
  const { lab } = guest;
  const primary = await guest.primary();
  const secondary = guest.other(primary);
  // The primary's fencing constraint would prevent the promotion attempt.
  await guest.forbidSolo(primary);
  await lab.power.cut(secondary, 'sync');
  await guest.killEngine(secondary);
  await waitFor(
    'a secondary without a replica',
    async () => ['empty', 'receiving'].includes((await guest.engine(secondary)).state),
    { timeout_ms: 60_000 },
  );
  // Keep the fenced node off, or it would rejoin too early.
  await lab.node(secondary).run(['pcs', 'property', 'set', 'stonith-action=off']);
  await lab.power.off(primary);
  await guest.allowSolo(secondary);
  // Force a promotion score, because the agent bans the promotion of an incomplete replica.
  const score = ['crm_attribute', '--promotion', RESOURCE, '--lifetime', 'reboot', '--node', secondary];
  await waitFor(
    `${primary} out of the cluster`,
    async () => {
      const status = await lab.status(secondary);
      return status.nodes.some((node) => node.name === primary && !node.online && !node.unclean);
    },
    { timeout_ms: 30_000 },
  );
  // With no other action due, Pacemaker 2.1.5 stalls when it cancels a monitor that another controller started.
  await lab.node(secondary).run(['crm_resource', '--refresh', '--resource', RESOURCE, '--node', secondary]);
  await lab.idle(secondary);
  await lab.node(secondary).run([...score, '--update', '20000']);
  const failure = await waitFor(
    'the refusal in crm_mon',
    async () => (await lab.status(secondary)).failures.find((one) => one.operation.includes('promote')),
    { timeout_ms: 30_000 },
  );
  expect(failure.exit_code).not.toBe(0);
  expect(failure.exit_reason).toMatch(/replica|runs the guest|newer state/);
  // Remove the forced score, or this node would boot the guest as soon as its peer rejoins.
  await lab.node(secondary).run([...score, '--delete']);
  await lab.power.uncut(secondary, 'sync');
  // The guest may boot only on the node with the newest state.
  await lab.node(secondary).run(['pcs', 'property', 'set', 'stonith-action=']);
  await lab.power.on(primary);
  await guest.promotedOn(primary, 90_000);
});
