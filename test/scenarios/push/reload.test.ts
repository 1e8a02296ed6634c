// A playbook issues its next command while Pacemaker still reloads the primary. Pacemaker records the reload as a start.
// It then takes the primary for a secondary until the next monitor.
import { beforeAll, expect, test } from 'vitest';
import { startTraffic, useProtectedGuest } from '../hooks.js';
import { ProtectedGuest } from '../protected-guest.js';

const WAIT = { timeout_ms: 120_000 };

let guest: ProtectedGuest;
beforeAll(async () => {
  guest = await ProtectedGuest.hosts({ debian: process.env['KEMARI_TEST_DEBIAN'] });
  await guest.create();
});
useProtectedGuest(() => guest);

/** Changes a parameter, and suspends the reload action on this node while the command in `$1` runs. */
const DURING_RELOAD = `
  crm_resource --resource vm1 --set-parameter max_delay --parameter-value "$0"
  until action=$(pgrep --oldest --full 'reload[-]agent'); do :; done
  kill -STOP "$action"
  $1
  kill -CONT "$action"`;

test.for([
  ['standby', '2s', 'pcs node standby', 'pcs node unstandby'],
  ['ban', '3s', 'pcs resource ban --promoted vm1-clone', 'pcs resource clear vm1-clone'],
] as const)('a %s of the primary during a reload moves the running guest', async ([, value, move, undo]) => {
  const primary = await guest.protected();
  const host = guest.lab.node(primary);
  const [connection, boots] = [await startTraffic(guest), await guest.coldBoots()];
  await guest.lab.settled(WAIT.timeout_ms);
  await host.run(['sh', '-ec', DURING_RELOAD, value, `${move} ${primary}`], WAIT);
  await guest.promotedOn(guest.other(primary), WAIT.timeout_ms);
  await guest.lab.settled(WAIT.timeout_ms);
  await host.run([...undo.split(' '), primary]);
  expect(await guest.protected()).toBe(guest.other(primary));
  expect(await guest.coldBoots()).toBe(boots);
  await connection.answered(20);
});

test('a standby of the primary during a reload moves a guest whose protection is turned off', async () => {
  const primary = await guest.protected();
  const [host, secondary] = [guest.lab.node(primary), guest.other(primary)];
  const [connection, boots] = [await startTraffic(guest), await guest.coldBoots()];
  await host.run(['pcs', 'resource', 'update', 'vm1', 'protect=false', '--wait'], WAIT);
  await guest.state(primary, ['solo']);
  await guest.lab.settled(WAIT.timeout_ms);
  await host.run(['sh', '-ec', DURING_RELOAD, '5s', `pcs node standby ${primary}`], WAIT);
  await guest.promotedOn(secondary, WAIT.timeout_ms);
  await guest.lab.settled(WAIT.timeout_ms);
  expect(await guest.coldBoots()).toBe(boots);
  await connection.answered(20);
  await host.run(['pcs', 'resource', 'update', 'vm1', 'protect=true'], WAIT);
  await host.run(['pcs', 'node', 'unstandby', primary]);
});

test('a standby of the primary during a reload waits for the initial sync', async () => {
  const primary = await guest.protected();
  const [host, secondary] = [guest.lab.node(primary), guest.other(primary)];
  const [connection, boots] = [await startTraffic(guest), await guest.coldBoots()];
  await host.run(['pcs', 'resource', 'update', 'vm1', 'resync_rate=4', '--wait'], WAIT);
  for (const verb of ['standby', 'unstandby'])
    await host.run(['pcs', 'node', verb, secondary, '--wait'], WAIT);
  await guest.state(primary, ['syncing']);
  await host.run(['sh', '-ec', DURING_RELOAD, '4s', `pcs node standby ${primary}`], WAIT);
  await guest.promotedOn(secondary, WAIT.timeout_ms);
  expect(await guest.coldBoots()).toBe(boots);
  await connection.answered(20);
});
