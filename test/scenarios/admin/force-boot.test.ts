// Follows "Nothing starts after a node is lost" in docs/troubleshooting.md. The tests share one VM with a replicated disk.
import { expect, test } from 'vitest';
import type { ProtectedGuest } from '../protected-guest.js';
import {
  awaitReason,
  awaitService,
  coldBoots,
  follow,
  shell,
  stamp,
  stamps,
  startAlone,
  useNodeLossCluster,
} from './boot-steps.js';

let guest: ProtectedGuest;
useNodeLossCluster((started) => (guest = started));

test('after a site power cut, the survivor boots and the returning node gets a replica', async () => {
  const { power } = guest.lab;
  const dead = await guest.protected();
  const survivor = guest.other(dead);
  await expect(shell(guest, survivor, 'kemari force-boot vm1')).rejects.toThrow('has a guest or a replica');
  await Promise.all([power.crash(dead), power.crash(survivor)]);
  await startAlone(guest, survivor);
  const advice = await awaitReason(guest, survivor, `${dead} has not reported its state`);
  expect(await follow(guest, advice)).toContain('the guest loses all writes of that time');
  await guest.promotedOn(survivor);

  await power.on(dead);
  expect(await guest.protected()).toBe(survivor);
  expect(await coldBoots(guest)).toBe(2);
});

test('a returning node with newer writes keeps its disk, and never runs the guest', async () => {
  const { power } = guest.lab;
  const dead = await guest.protected();
  const survivor = guest.other(dead);
  const boots = await coldBoots(guest);
  // The dead node gets a newer generation, the right to boot alone, the fencing constraint and the higher CIB epoch.
  await power.crash(survivor);
  await guest.state(dead, ['solo']);
  await stamp(guest, dead, 'new');
  await shell(guest, dead, 'for i in {1..20}; do crm_attribute --name note --update $i; done; sleep 1');
  await power.crash(dead);
  await startAlone(guest, survivor);
  await follow(guest, await awaitReason(guest, survivor, 'has not reported its state'));
  await guest.promotedOn(survivor);
  const { engine_id, generation } = await guest.engine(survivor);

  await power.on(dead);
  await awaitReason(guest, survivor, `${dead} keeps its disks, because they may have writes`);
  expect(await guest.engine(survivor)).toMatchObject({ engine_id, generation, state: 'solo' });
  expect(await coldBoots(guest)).toBe(boots + 1);

  await awaitService(guest);
  await shell(guest, survivor, 'pcs resource disable vm1-clone --wait; pcs resource enable vm1-clone');
  await guest.promotedOn(survivor);
  const advice = await awaitReason(guest, dead, `${dead} keeps its disks, because they may have writes`);
  expect((await stamps(guest)).sort()).toEqual(['new', 'old']);

  await follow(guest, advice);
  expect(await guest.protected()).toBe(survivor);
  expect(await stamps(guest)).toEqual(['old', 'old']);
  expect(await coldBoots(guest)).toBe(boots + 2);
});
