// A VM is deleted and created again, while its state directories remain.
import { beforeAll, expect, test } from 'vitest';
import { createCommand } from '../../lab/kemari/resource.js';
import {
  WAIT,
  awaitReason,
  awaitService,
  createWithDisks,
  follow,
  imageOf,
  shell,
  stamp,
  stamps,
} from '../admin/boot-steps.js';
import { useProtectedGuest } from '../hooks.js';
import { ProtectedGuest, RESOURCE } from '../protected-guest.js';

const PARAMETERS = { disk_mode: 'replicated' };

let guest: ProtectedGuest;
beforeAll(async () => {
  guest = await ProtectedGuest.hosts();
  await createWithDisks(guest, { n1: 'old' }, PARAMETERS);
});
useProtectedGuest(() => guest);

async function deleteVm(): Promise<void> {
  await awaitService(guest);
  await shell(guest, 'n1', `pcs resource delete ${RESOURCE}`);
}

const createVm = () => guest.lab.node('n1').run(createCommand(RESOURCE, PARAMETERS));

test('a VM with unchanged disks boots by itself', async () => {
  await deleteVm();
  await createVm();
  await guest.protected();
  expect(await stamps(guest)).toEqual(['old', 'old']);
});

test.for([
  { image: 'new', role: 'primary', size: '16M', is_standby: false },
  { image: 'larger', role: 'secondary', size: '24M', is_standby: false },
  { image: 'standby', role: 'primary', size: '24M', is_standby: true },
] as const)(
  'the image $image on the former $role waits for a choice',
  async ({ image, role, size, is_standby }) => {
    const [node, boots] = [await guest[role](), await guest.coldBoots()];
    await deleteVm();
    await shell(guest, node, `printf ${image} >${imageOf(guest)}; truncate -s ${size} ${imageOf(guest)}`);
    await stamp(guest, node, image);
    if (is_standby) await shell(guest, node, `pcs node standby ${node}`);
    await createVm();
    await guest.lab.settled(WAIT.timeout_ms);
    const advice = await awaitReason(guest, guest.other(node), `vda on ${node} was replaced or modified`);
    expect(advice.next_step).not.toContain('invalidate');
    expect(await guest.coldBoots()).toBe(boots);

    if (is_standby) {
      await shell(guest, node, `pcs node unstandby ${node}`);
      await guest.lab.settled(WAIT.timeout_ms);
    }
    if (role === 'secondary') {
      await shell(
        guest,
        node,
        `pcs node standby ${node} --wait; pcs resource refresh ${RESOURCE} node=${node}`,
      );
      await awaitReason(guest, guest.other(node), `vda on ${node} was replaced or modified`);
      await shell(guest, node, `pcs node unstandby ${node}`);
      await guest.lab.settled(WAIT.timeout_ms);
      expect(await guest.coldBoots(), 'a standby is not a choice').toBe(boots);
    }
    expect(await follow(guest, advice)).toContain(`${guest.other(node)} keeps its disks until`);
    await guest.promotedOn(node);
    await follow(guest, await awaitReason(guest, node, `${guest.other(node)} keeps its disks`));
    await guest.protected();
    expect(await stamps(guest)).toEqual([image, image]);
  },
);
