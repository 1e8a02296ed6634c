// Under VirtualDomain, a VM often shares a group with its file system.
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { beforeAll, expect, test } from 'vitest';
import { domainXml, writeDomain } from '../../lab/kemari/domain.js';
import { PROJECT } from '../../lab/project.js';
import { ProtectedGuest, RESOURCE } from '../protected-guest.js';
import { WAIT, awaitReason, awaitService, shell, useCluster } from '../admin/boot-steps.js';

let guest: ProtectedGuest;
beforeAll(async () => {
  guest = await ProtectedGuest.hosts();
  await writeDomain(guest.lab, RESOURCE, domainXml());
});
useCluster(() => guest);

test("the manual's steps keep the VM ordered after the storage of its group", async () => {
  const n1 = (line: string) => shell(guest, 'n1', line);
  await n1('pcs resource create fs Filesystem device=tmpfs fstype=tmpfs directory=/run/images --group site');
  await n1(`pcs resource create ${RESOURCE} ocf:kemari:vm --group site`);
  const { reason } = await awaitReason(guest, 'n1', 'Not a promotable clone');
  expect(reason).toContain('"Groups" in docs/migrating.md');
  await guest.lab.settled(WAIT.timeout_ms);
  const manual = readFileSync(join(PROJECT, 'docs/migrating.md'), 'utf8');
  const [steps = 'false'] = /^pcs resource group remove site vm1 fs$[^`]*/m.exec(manual) ?? [];
  await n1(`set -e\n${steps}`);
  await awaitService(guest);
  await n1('kemari status --check --wait');

  const primary = await guest.primary();
  const boots = await guest.coldBoots();
  await n1(`pcs node standby ${primary} --wait`);
  await guest.promotedOn(guest.other(primary));
  expect(await guest.coldBoots()).toBe(boots);
  expect(await n1('crm_mon --one-shot --output-as=xml')).not.toMatch(/<failure |<fence_event /);
});
