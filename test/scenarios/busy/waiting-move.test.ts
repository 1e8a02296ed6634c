// Commands and node stops while a guest waits for its replica before it moves. The cluster has three nodes.
import { setTimeout as sleep } from 'node:timers/promises';
import { beforeAll, expect, test } from 'vitest';
import { startCluster, stopCluster } from '../../lab/node-changes.js';
import { Partitions } from '../../lab/partitions.js';
import { startTraffic, useProtectedGuest } from '../hooks.js';
import { RESOURCE, type ProtectedGuest } from '../protected-guest.js';
import {
  expectCleanCib,
  finishSync,
  guestOnStorage,
  POLL,
  postponement,
  runningOn,
  shell,
  standbyDuringSync,
} from './long-sync.js';
import { fencings } from './steps.js';

/** `pcs cluster stop`, with a wait for replicas that the sync outlasts. */
const STOP_SOON = 'KEMARI_REPLICA_WAIT=1 /run/project/test/lab/node/stop-cluster.sh';

let guest: ProtectedGuest;
beforeAll(async () => {
  guest = await guestOnStorage({ nodes: 3 });
});
useProtectedGuest(() => guest);

test('a third node stops cleanly, the sync may be interrupted, and the standby can be taken back', async () => {
  const traffic = await startTraffic(guest);
  const primary = await standbyDuringSync(guest);
  const target = (await guest.engine(primary)).peer?.node ?? '';
  const third = guest.lab.nodes.find((node) => node !== primary && node !== target) ?? '';
  await postponement(guest, primary);
  await stopCluster(guest.lab, third);
  expect(await runningOn(guest, third)).toEqual([]);

  const partitions = new Partitions(guest.lab);
  await partitions.block([{ from: primary, to: target, network: 'sync', protocol: 'tcp' }]);
  await guest.state(primary, ['solo'], POLL.timeout);
  await sleep(5000);
  await partitions.heal();
  await guest.state(primary, ['syncing'], POLL.timeout);
  expect(await runningOn(guest, primary)).toEqual(['storage', 'engine']);

  // The next demote could wait for minutes, but it must end within the poll's timeout.
  await shell(guest, primary, `pcs resource update ${RESOURCE} op demote timeout=600s`);
  const cib = () => shell(guest, primary, 'cibadmin --query --scope status');
  await expectCleanCib(guest, primary);
  await expect.poll(cib, POLL).toMatch(/operation="demote"[^>]*op-status="-1"/);
  // Pacemaker must restart the target's instance before the demote gives the sync up.
  const { engine_id } = await guest.engine(target);
  await guest.killEngine(target);
  const replica = () => guest.engine(target).catch(() => undefined);
  await expect.poll(async () => (await replica())?.engine_id ?? engine_id, POLL).not.toBe(engine_id);
  await guest.state(primary, ['syncing'], POLL.timeout);
  await shell(guest, target, 'crm_resource --cleanup');
  await expectCleanCib(guest, primary);
  await expect.poll(cib, POLL).toMatch(/operation="demote"[^>]*op-status="-1"/);
  await shell(guest, primary, `pcs node unstandby ${primary} --wait=50`);
  await expectCleanCib(guest, primary);
  await guest.promotedOn(primary);
  expect((await guest.engine(primary)).state).toBe('syncing');

  await finishSync(guest, primary);
  await shell(guest, primary, `pcs resource update ${RESOURCE} op demote timeout=24s`);
  await startCluster(guest.lab, third);
  expect(await guest.protected()).toBe(primary);
  await traffic.answered(50);
  expect([await fencings(guest), await guest.coldBoots()]).toEqual([0, 1]);
});

test.for(['the primary', 'all nodes'])(
  'a stop of %s leaves nothing running, and no node is fenced',
  async (which) => {
    const before = await fencings(guest);
    const primary = await standbyDuringSync(guest);
    const nodes = which === 'all nodes' ? guest.lab.nodes : [primary];
    await postponement(guest, primary);
    await Promise.all(nodes.map((node) => shell(guest, node, STOP_SOON)));
    for (const node of nodes) expect(await runningOn(guest, node)).toEqual([]);

    await finishSync(guest, primary);
    await Promise.all(nodes.map((node) => startCluster(guest.lab, node)));
    await shell(guest, primary, `pcs node unstandby ${primary}`);
    await guest.protected();
    await expectCleanCib(guest, primary);
    expect(await fencings(guest)).toBe(before);
  },
);
