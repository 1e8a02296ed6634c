// Under VirtualDomain, a VM often shares a group with an address.
import { beforeAll, expect, test } from 'vitest';
import { domainXml, writeDomain } from '../../lab/kemari/domain.js';
import { moveCommand } from '../../lab/kemari/resource.js';
import { ProtectedGuest, RESOURCE } from '../protected-guest.js';
import { WAIT, awaitReason, awaitService, shell, useCluster } from './boot-steps.js';

let guest: ProtectedGuest;
beforeAll(async () => {
  guest = await ProtectedGuest.hosts();
  await writeDomain(guest.lab, RESOURCE, domainXml());
});
useCluster(() => guest);

const n1 = (line: string) => shell(guest, 'n1', line);

async function addressNodes(): Promise<string[]> {
  const { instances } = await guest.lab.status('n1');
  return instances.filter(({ resource }) => resource === 'ip').map(({ node }) => node);
}

test('the advice takes the VM out of its group, and a colocation lets the group follow the guest', async () => {
  await n1('pcs resource create ip ocf:heartbeat:IPaddr2 ip=192.0.2.10 cidr_netmask=32 nic=br0 --group site');
  const readGroup = () => n1(`cibadmin --query --xpath "//resources/group[@id='site']"`);
  const group = await readGroup();
  await n1(`pcs resource create ${RESOURCE} ocf:kemari:vm --group site`);
  const { reason } = await awaitReason(guest, 'n1', 'Not a promotable clone');
  await guest.lab.settled(WAIT.timeout_ms);
  await n1(reason?.split(' Run: ')[1] ?? 'false');
  expect(await readGroup()).toBe(group);
  const primary = await guest.protected();
  expect(await addressNodes()).toHaveLength(1);

  await n1(`pcs constraint colocation add site with Promoted ${RESOURCE}-clone`);
  await awaitService(guest);
  await n1('kemari status --check --wait');
  const target = guest.other(await guest.primary());
  await guest.lab.node(primary).run(moveCommand(RESOURCE, target));
  await expect.poll(addressNodes, { timeout: WAIT.timeout_ms }).toEqual([target]);
  await guest.lab.power.crash(await guest.protected());
  await expect.poll(() => guest.hotPromotions(), { timeout: WAIT.timeout_ms }).toBeGreaterThanOrEqual(2);
  const survivor = guest.other(target);
  await expect
    .poll(() => shell(guest, survivor, 'ip address show br0'), { timeout: WAIT.timeout_ms })
    .toContain('192.0.2.10');
  expect(await guest.coldBoots()).toBe(1);
});
