// Cold starts on three nodes with two instances.
import { beforeAll, expect, test } from 'vitest';
import { stopCluster } from '../../lab/node-changes.js';
import { ProtectedGuest } from '../protected-guest.js';
import { awaitService, coldBoots, createWithDisks, shell, useCluster } from './boot-steps.js';

let guest: ProtectedGuest;
beforeAll(async () => {
  guest = await ProtectedGuest.hosts({ nodes: 3 });
});
useCluster(() => guest);

test('three identical disks boot by themselves, and one offline node does not block a restart', async () => {
  await createWithDisks(
    guest,
    { n1: 'same', n2: 'same', n3: 'same' },
    { disk_mode: 'replicated' },
    { 'clone-max': '2' },
  );
  const pair = [await guest.protected(), await guest.secondary()];
  const spare = guest.lab.nodes.find((node) => !pair.includes(node)) ?? '';
  await stopCluster(guest.lab, spare);
  await guest.lab.power.off(spare);
  await awaitService(guest);
  await shell(guest, pair[0] ?? '', 'pcs resource restart vm1-clone');
  expect(pair).toContain(await guest.protected());
  expect(await coldBoots(guest)).toBe(2);
});
