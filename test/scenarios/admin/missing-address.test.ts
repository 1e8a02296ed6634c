// NetworkManager removes the sync address of both nodes if their direct cable has no carrier.
import { beforeAll, expect, test } from 'vitest';
import { domainXml, writeDomain } from '../../lab/kemari/domain.js';
import { createCommand } from '../../lab/kemari/resource.js';
import { INTERFACES } from '../../lab/networks.js';
import { waitFor } from '../../lab/wait-for.js';
import { ProtectedGuest } from '../protected-guest.js';
import { WAIT, awaitReason, awaitService, shell, useCluster } from './boot-steps.js';

let guest: ProtectedGuest;
beforeAll(async () => {
  guest = await ProtectedGuest.hosts();
});
useCluster(() => guest);

const addressOf = (node: string): string => guest.lab.inventory.address(node, 'sync');
const change = (verb: 'add' | 'del', node: string): Promise<string> =>
  shell(guest, node, `ip address ${verb} ${addressOf(node)}/24 dev ${INTERFACES.sync}`);

test('a guest boots without the sync addresses, and gets its replica when they return', async () => {
  const { lab, resource } = guest;
  for (const node of lab.nodes) await change('del', node);
  await writeDomain(lab, resource, domainXml({}));
  await lab.node('n1').run(createCommand(resource));
  const primary = await waitFor('the boot', () => guest.primary(), WAIT);
  const secondary = guest.other(primary);
  await awaitService(guest);
  const lacks = `${secondary} lacks its sync address ${addressOf(secondary)}`;
  expect(await awaitReason(guest, primary, lacks)).toMatchObject({ state: 'unprotected' });
  expect((await lab.exec(primary, ['kemari', 'doctor'])).stdout).toContain(
    `BAD   sync address on ${primary}: this host lacks the address ${addressOf(primary)}`,
  );

  await change('add', secondary);
  await awaitReason(guest, secondary, `the primary lacks its sync address ${addressOf(primary)}`);
  await change('add', primary);
  expect(await guest.protected()).toBe(primary);
  expect(await guest.promotions()).toBe(1);
});
