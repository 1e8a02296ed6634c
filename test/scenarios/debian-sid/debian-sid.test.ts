// The newest Pacemaker and QEMU, which show deprecations first. To update the hosts, delete cache/debian-sid.
import { beforeAll, expect, test } from 'vitest';
import { domainXml, writeDomain } from '../../lab/kemari/domain.js';
import { createCommand, moveCommand } from '../../lab/kemari/resource.js';
import { startTraffic, useProtectedGuest } from '../hooks.js';
import { ProtectedGuest, RESOURCE } from '../protected-guest.js';

const IMAGE = '/srv/büro.img';

let guest: ProtectedGuest;
let machine: string;
beforeAll(async () => {
  guest = await ProtectedGuest.hosts({ debian: 'sid' });
  const n1 = guest.lab.node('n1');
  console.log(await n1.run(['sh', '-c', 'pacemakerd --version; qemu-system-x86_64 --version']));
  const types = await n1.run(['qemu-system-x86_64', '-machine', 'help']);
  machine = /^pc-i440fx-\S+(?=.*\(deprecated\))/m.exec(types)?.[0] ?? '';
  await n1.run(['truncate', '-s', '16M', IMAGE]);
  const xml = domainXml({ disk: { source: IMAGE } }).replace(/pc-i440fx-[\d.]+/, machine);
  await writeDomain(guest.lab, RESOURCE, xml);
  // Kemari adds settings to this operation, so cibadmin receives the description.
  const operation = ['op', 'promote', 'interval=0s', 'timeout=120s', 'description=Büro'];
  await n1.run(createCommand(RESOURCE).toSpliced(-1, 0, ...operation));
});
useProtectedGuest(() => guest);

const doctor = async (node: string) => (await guest.lab.exec(node, ['kemari', 'doctor'])).stdout;

test('doctor notes a deprecated machine type, and advises no deprecated property', async () => {
  const n1 = guest.lab.node('n1');
  expect(await n1.run(['cibadmin', '--query', '--xpath', "//op[@name='promote']"])).toMatch(
    /^(?=.*description="Büro")(?=.*on-fail="demote")/s,
  );
  expect(await doctor('n1')).toContain(`has deprecated the machine type ${machine}`);
  await n1.run(['cibadmin', '--delete', '--xpath', "//nvpair[@name='stonith-enabled']"]);
  await n1.run(['crm_attribute', '--name', 'fencing-enabled', '--update', 'false']);
  const remedy = /pcs property set \S+-enabled=true/.exec(await doctor('n1'))?.[0] ?? '';
  await n1.run(remedy.split(' '));
  expect(await doctor('n1')).not.toContain('fencing is turned off');
  expect(await n1.run(['cibadmin', '--query', '--scope', 'crm_config'])).not.toContain('stonith-enabled');
});

test('a guest and its connection survive a switchover and a power failure', async () => {
  const first = await guest.primary();
  const second = guest.other(first);
  const traffic = await startTraffic(guest);
  await guest.lab.node(first).run(moveCommand(RESOURCE, second));
  await guest.lab.node(first).run(['kemari', 'status', '--wait']);
  await traffic.answered(50);
  await guest.lab.power.crash(second);
  await guest.promotedOn(first);
  await traffic.answered(50);
  expect(await guest.coldBoots()).toBe(1);
});
