// Restores a backup while the other node is dead.
import { expect, test } from 'vitest';
import type { ProtectedGuest } from '../protected-guest.js';
import { awaitReason, awaitService, follow, shell, stamp, stamps, useNodeLossCluster } from './boot-steps.js';

let guest: ProtectedGuest;
useNodeLossCluster((started) => (guest = started));

test('the survivor boots the backup, and the returning node keeps its disk', async () => {
  const survivor = await guest.protected();
  const dead = guest.other(survivor);
  await awaitService(guest);
  await shell(guest, survivor, 'kemari backup vm1 /srv/monday');
  await stamp(guest, dead, 'new');
  await guest.lab.power.crash(dead);
  await guest.state(survivor, ['solo']);
  await shell(guest, survivor, 'pcs resource disable vm1-clone --wait; kemari restore vm1 /srv/monday');
  await shell(guest, survivor, 'pcs resource enable vm1-clone');
  await guest.promotedOn(survivor);

  await guest.lab.power.on(dead);
  const advice = await awaitReason(guest, survivor, `${dead} keeps its disks, because they may have writes`);
  expect((await stamps(guest)).sort()).toEqual(['new', 'old']);
  await follow(guest, advice);
  expect(await guest.protected()).toBe(survivor);
  expect(await stamps(guest)).toEqual(['old', 'old']);
});
