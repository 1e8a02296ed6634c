// Tests which node cold-boots a guest on shared storage when no replica exists.
import { setTimeout as sleep } from 'node:timers/promises';
import { beforeAll, expect, test } from 'vitest';
import { waitFor } from '../../lab/wait-for.js';
import { ProtectedGuest, RESOURCE } from '../protected-guest.js';
import { useProtectedGuest, startTraffic } from '../hooks.js';

const WAIT = { timeout_ms: 90_000 };
const CLONE = `${RESOURCE}-clone`;

let guest: ProtectedGuest;
beforeAll(async () => {
  guest = await ProtectedGuest.hosts();
  await guest.create({}, { boot_elsewhere: 'true' });
});
useProtectedGuest(() => guest);

const runCommand = (node: string, command: readonly string[]) => guest.lab.node(node).run(command);

test('boot_elsewhere boots an unprotected guest on the peer while the failed host is off', async () => {
  const { lab } = guest;
  const primary = await guest.primary();
  const secondary = guest.other(primary);
  // Keep fenced nodes powered off.
  await runCommand(primary, ['pcs', 'property', 'set', 'stonith-action=off']);
  await lab.power.cut(secondary, 'sync');
  await guest.state(primary, ['solo']);
  await lab.power.crash(primary);
  await guest.promotedOn(secondary, WAIT.timeout_ms);
  await guest.state(secondary, ['solo']);
  expect(await lab.power.isOn(primary)).toBe(false);
  await lab.power.uncut(secondary, 'sync');
  await runCommand(secondary, ['pcs', 'property', 'set', 'stonith-action=']);
  await lab.power.on(primary);
  expect(await guest.protected()).toBe(secondary);
  await startTraffic(guest);
});

test('a cold boot does not replace a replica whose node attributes are missing', async () => {
  const { lab } = guest;
  const primary = await guest.primary();
  const secondary = guest.other(primary);
  const traffic = await startTraffic(guest);
  // Killing attrd deletes the promotion score and state attribute. The stopped supervisor cannot restore them.
  const supervisor = 'pgrep -f "^/[^ ]*kemari supervise"';
  await runCommand(secondary, [
    'bash',
    '-c',
    `kill -STOP $(${supervisor}); kill -KILL $(pidof pacemaker-attrd)`,
  ]);
  await guest.killQemu(primary);
  await sleep(4000);
  await runCommand(secondary, ['bash', '-c', `kill -CONT $(${supervisor})`]);
  await guest.promotedOn(secondary, WAIT.timeout_ms);
  await traffic.answered(50);
  await lab.settled(WAIT.timeout_ms);
});

test('only one of two concurrent promotions boots a new guest', async () => {
  const { lab } = guest;
  const [one = '', other = ''] = lab.nodes;
  await runCommand(one, ['pcs', 'resource', 'disable', CLONE, '--wait=150']);
  for (const node of lab.nodes) await runCommand(node, ['rm', '-r', `/var/lib/kemari/${RESOURCE}`]);
  await runCommand(one, ['crm_resource', '--refresh', '--resource', RESOURCE]);
  // Pacemaker starts both, and promotes none.
  await runCommand(one, ['pcs', 'resource', 'meta', CLONE, 'target-role=Unpromoted']);
  for (const node of lab.nodes) await guest.state(node, ['empty']);
  await lab.settled(WAIT.timeout_ms);
  // Pacemaker must not act during the manual promotions.
  await runCommand(one, ['pcs', 'resource', 'meta', CLONE, 'is-managed=false']);
  const boots = await Promise.all(
    lab.nodes.map((node) => lab.exec(node, ['crm_resource', '--force-promote', '--resource', RESOURCE])),
  );
  expect(boots.filter(({ exit_code }) => exit_code === 0)).toHaveLength(1);
  const engines = await Promise.all([one, other].map((node) => guest.engine(node)));
  expect(engines.filter(({ role }) => role === 'primary')).toHaveLength(1);
  await runCommand(one, ['pcs', 'resource', 'meta', CLONE, 'target-role=', 'is-managed=']);
  await lab.settled(WAIT.timeout_ms);
  await waitFor(`${RESOURCE} to be protected`, () => guest.protected(), WAIT);
  await startTraffic(guest);
});
