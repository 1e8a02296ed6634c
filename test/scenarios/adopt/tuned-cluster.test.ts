// `kemari adopt` in a cluster that is tuned for an earlier VM. Three nodes need no quorum device for their witness.
import { beforeAll, expect, test } from 'vitest';
import { domainXml } from '../../lab/kemari/domain.js';
import { useProtectedGuest } from '../hooks.js';
import { ProtectedGuest } from '../protected-guest.js';
import { expectEqualGaps, tuneCluster, tuningFindings } from '../witness/tuned-guest.js';
import { startHosts, succeed, writeOn } from './hosts.js';

let guest: ProtectedGuest;

/** Defines a VM under libvirt's software emulation, and adopts it. */
async function adopt(number: number, source: string): Promise<string> {
  const xml = domainXml({ number, memory_mib: 128, disk: { source } }).replace("type='kvm'", "type='qemu'");
  await writeOn(guest.lab, 'n1', '/srv/domain.xml', xml);
  await succeed(
    guest.lab,
    'n1',
    `echo data >${source} && truncate -s 16M ${source} && virsh define /srv/domain.xml`,
  );
  return await succeed(guest.lab, 'n1', `kemari adopt vm${number} --yes`);
}

beforeAll(async () => {
  guest = await startHosts({ nodes: 3 });
  await adopt(1, '/var/lib/vm1.img');
  await tuneCluster(guest);
}, 300_000);
useProtectedGuest(() => guest);

test('an adopted VM gets the same failover as the earlier one', async () => {
  const output = await adopt(2, '/var/lib/vm2.img');
  expect(output).toContain("'witness=n1 n2 n3' meta requires=quorum promotable");
  expect(output).toMatch(/Loss of the primary\s+now +[\d.]+ s +\(detection [\d.]+ s, promotion/);
  await new ProtectedGuest(guest.lab, 2).armed();
  await expectEqualGaps(guest, 2);
  expect(await tuningFindings(guest)).toEqual([]);
});

test('a VM with a shared disk gets the witness, and still requires fencing', async () => {
  expect(await adopt(3, '/srv/vm3.img')).toContain("'witness=n1 n2 n3' promotable");
  await new ProtectedGuest(guest.lab, 3).armed();
  expect(await tuningFindings(guest)).toEqual([]);
});
