// Runs the commands of docs/life-cycle.md.
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { beforeAll, expect, test } from 'vitest';
import { guestAddress } from '../../lab/networks.js';
import { PROJECT } from '../../lab/project.js';
import { WriteVerifier } from '../../lab/traffic/write-verifier.js';
import { awaitService, createWithDisks, shell, stamps, useCluster } from '../admin/boot-steps.js';
import { ProtectedGuest } from '../protected-guest.js';
import { outputPattern, readSteps } from '../tutorial/transcript.js';

/** The test's images are small and in another folder, the guest's address is in the XML, and the nodes run no sshd. */
const PAGE = readFileSync(join(PROJECT, 'docs/life-cycle.md'), 'utf8')
  .replaceAll('/var/lib/libvirt/images', '/var/lib')
  .replaceAll('20G', '16M')
  .replace('sed -e', `sed -e s/${guestAddress(1)}/${guestAddress(2)}/ -e`)
  .replace(/scp (\S+) n2:\S+/, 'cp $1 /srv/sent\nn2# cp /srv/sent $1');

let guest: ProtectedGuest;
beforeAll(async () => {
  guest = await ProtectedGuest.hosts();
  await createWithDisks(guest, { n2: 'old' }, { disk_mode: 'replicated' });
  await guest.protected();
});
useCluster(() => guest);

async function followSection(title: string): Promise<void> {
  const steps = readSteps(PAGE.split(/^## /m).find((section) => section.startsWith(title)) ?? '');
  expect(steps).not.toEqual([]);
  for (const step of steps)
    for (const node of step.prompt === 'nodes' ? guest.lab.nodes : [step.prompt])
      expect(await shell(guest, node, step.command)).toMatch(outputPattern(step));
}

test('a redeployed VM boots the new image', async () => {
  await awaitService(guest);
  await shell(guest, 'n1', 'sed s/old/new/ /var/lib/vm1.img >/srv/new.img');
  await followSection('Redeploy a VM');
  expect(await stamps(guest)).toEqual(['new', 'new']);
});

test('a copy has the data of the original, and its removal leaves the original running', async () => {
  const boots = await guest.promotions();
  const backups = 'kemari backup vm1 /srv/sunday; kemari backup vm1 /srv/monday --base /srv/sunday';
  await shell(guest, await guest.primary(), backups);
  await followSection('Copy a VM');
  expect(await stamps(new ProtectedGuest(guest.lab, 2))).toEqual(['new', 'new']);
  await followSection('Remove a VM');
  for (const node of guest.lab.nodes)
    expect(
      await shell(guest, node, 'ls /etc/kemari /var/lib /var/lib/kemari; cibadmin -Q -o configuration'),
    ).not.toContain('vm2');
  await guest.protected();
  expect(await guest.promotions()).toBe(boots);
});

test('a renamed VM boots the newest disk, although the other copy is outdated', async () => {
  await shell(guest, 'n1', 'pcs resource ban vm1-clone n1 --wait');
  const writer = await WriteVerifier.open(guest.lab, 'file', { pause_s: 0.02 });
  await writer.waitForEntries(10);
  await writer.close();
  await followSection('Rename a VM');
  await awaitService(guest);
  await writer.recount();
});
