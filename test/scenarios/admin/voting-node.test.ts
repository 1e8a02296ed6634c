// A third node only votes, and has no Kemari. The sync addresses are the defaults. The tests share one cluster.
import { beforeAll, expect, test } from 'vitest';
import { AGENT } from '../../lab/kemari/install.js';
import { waitFor } from '../../lab/wait-for.js';
import { ProtectedGuest } from '../protected-guest.js';
import { WAIT, awaitReason, createWithDisks, follow, shell, stamps, useCluster } from './boot-steps.js';
import { awaitCheck, restartSite } from './site-steps.js';

let guest: ProtectedGuest;
beforeAll(async () => {
  guest = await ProtectedGuest.hosts({ nodes: 3, sync_attributes: false });
  await uninstall('n3');
});
useCluster(() => guest);

const uninstall = (node: string) => shell(guest, node, `mv ${AGENT} /root/agent`);
const awaitBoots = (count: number) =>
  waitFor(`cold boot ${count}`, async () => (await guest.coldBoots()) >= count, WAIT);

test('a new VM boots, and boots again after a power failure', async () => {
  await createWithDisks(guest, { n1: 'old' }, { disk_mode: 'replicated' });
  await guest.protected();
  await shell(guest, 'n1', 'pcs resource ban vm1-clone n3; pcs resource cleanup vm1');
  await awaitCheck(guest, ['n1', 'n2'], 0, /vm1: protected/);
  await restartSite(guest);
  await awaitBoots(2);
  await awaitCheck(guest, ['n1', 'n2'], 0, /vm1: protected/);
  expect(await stamps(guest)).toEqual(['old', 'old', '']);
});

test('the guest also boots if the voting node stays off', async () => {
  await restartSite(guest, ['n1', 'n2']);
  await awaitBoots(3);
  await guest.protected();
  if (!(await guest.lab.power.isOn('n3'))) await guest.lab.power.on('n3');
  await awaitCheck(guest, ['n1', 'n2'], 0, /vm1: protected/);
});

test('a node that has had the replica and lost Kemari holds up the boot until the advised command', async () => {
  const primary = await guest.primary();
  const spare = await guest.secondary();
  await shell(
    guest,
    'n3',
    `mv /root/agent ${AGENT}; pcs resource clear vm1-clone n3; pcs resource refresh vm1`,
  );
  await shell(guest, 'n3', `pcs resource ban vm1-clone ${spare}`);
  await awaitCheck(guest, [primary], 0, /n3 +secondary, in sync$/m);
  await uninstall('n3');
  await restartSite(guest);
  const advice = await awaitReason(guest, primary, 'n3 has not reported its state');
  expect(await guest.coldBoots()).toBe(3);
  await follow(guest, advice);
  await awaitBoots(4);
  await shell(guest, primary, `pcs resource ban vm1-clone n3; pcs resource clear vm1-clone ${spare}`);
  await awaitCheck(guest, ['n1', 'n2'], 0, /vm1: protected/);
});
