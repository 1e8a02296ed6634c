// The first start of VMs whose nodes each have a local disk or NVRAM file. Every test creates its own VM.
import { beforeAll, expect, test } from 'vitest';
import { domainXml, writeDomain } from '../../lab/kemari/domain.js';
import { createCommand } from '../../lab/kemari/resource.js';
import { ProtectedGuest } from '../protected-guest.js';
import { awaitReason, awaitService, createWithDisks, shell, stamps, useCluster } from './boot-steps.js';

const REPLICATED = { disk_mode: 'replicated' };

let cluster: ProtectedGuest;
beforeAll(async () => {
  cluster = await ProtectedGuest.hosts();
});
useCluster(() => cluster);

/** A node publishes its disks before its start has ended, and force-boot refuses an instance that is starting. */
async function awaitChoice(guest: ProtectedGuest, node: string, reason: string) {
  const status = await awaitReason(guest, node, reason);
  await guest.lab.idle(node);
  return status;
}

test('different disks boot only after force-boot has chosen one', async () => {
  const guest = new ProtectedGuest(cluster.lab, 1);
  await createWithDisks(guest, { n1: 'one', n2: 'two' }, REPLICATED);
  const { state, reason, next_step } = await awaitChoice(guest, 'n1', 'different data');
  expect(state).toBe('down');
  expect(reason).toMatch(/n1 has \S+vm1.img \(16 MiB, modified .*; n2 has \S+vm1.img \(16 MiB, modified /);
  expect(next_step).toContain('kemari force-boot vm1');
  expect(await guest.supervisorLogs()).toContain(reason);
  expect(await shell(guest, 'n2', 'kemari force-boot vm1 --dry-run')).toMatch(
    /n1 has .* overwrites this data/,
  );
  expect(await guest.promotions()).toBe(0);
  expect(await stamps(guest)).toEqual(['one', 'two']);

  await shell(guest, 'n2', 'kemari force-boot vm1');
  expect(await guest.protected()).toBe('n2');
  expect(await stamps(guest)).toEqual(['two', 'two']);
});

test('identical disks need no command', async () => {
  const guest = new ProtectedGuest(cluster.lab, 2);
  await createWithDisks(guest, { n1: 'same', n2: 'same' }, REPLICATED);
  await guest.protected();
  expect(await stamps(guest)).toEqual(['same', 'same']);
});

test('without disk_mode, the guest never boots from the blank disk', async () => {
  const guest = new ProtectedGuest(cluster.lab, 3);
  await createWithDisks(guest, { n2: 'two' });
  await guest.promotedOn('n2');
  expect(await shell(guest, 'n1', 'kemari status vm3 --json')).toContain('"promotion_score":null');
  expect(await guest.promotions()).toBe(1);
});

// Follows "Local disks without disk_mode" in docs/troubleshooting.md.
test('without disk_mode, different disks need a choice, which disk_mode=replicated keeps', async () => {
  const guest = new ProtectedGuest(cluster.lab, 4);
  await createWithDisks(guest, { n1: 'one', n2: 'two' });
  await awaitChoice(guest, 'n2', 'different data');
  expect(await guest.promotions()).toBe(0);
  await shell(guest, 'n2', 'kemari force-boot vm4');
  await guest.promotedOn('n2');
  await awaitService(guest);
  await shell(guest, 'n1', 'pcs resource disable vm4-clone --wait');
  await shell(guest, 'n1', 'pcs resource update vm4 disk_mode=replicated; pcs resource enable vm4-clone');
  expect(await guest.protected()).toBe('n2');
  expect(await stamps(guest)).toEqual(['two', 'two']);
});

test('different UEFI variables boot only after force-boot has chosen them, whatever their file times', async () => {
  const guest = new ProtectedGuest(cluster.lab, 5);
  const source = '/srv/vm5.img';
  const nvram = '/var/lib/vm5_VARS.fd';
  const template = '/usr/share/OVMF/OVMF_VARS.fd';
  // The stamp is in the free space of the variable store.
  const offset = 50_000;
  for (const node of guest.lab.nodes)
    await shell(
      guest,
      node,
      `cp ${template} ${nvram}; printf ${node} | dd of=${nvram} bs=1 seek=${offset} conv=notrunc`,
    );
  await shell(guest, 'n1', `cp ${nvram} /var/lib/unwanted.fd; truncate -s 16M ${source}`);
  await shell(guest, 'n2', `touch -d yesterday ${nvram}`);
  const uefi = `<loader readonly='yes' type='pflash'>/usr/share/OVMF/OVMF_CODE.fd</loader><nvram template='${template}'>${nvram}</nvram>`;
  await writeDomain(
    guest.lab,
    'vm5',
    domainXml({ number: 5, disk: { source } }).replace('</os>', `${uefi}</os>`),
  );
  await guest.lab.node('n1').run(createCommand('vm5', { disk_mode: 'vda:shared;nvram:replicated' }));

  const { state, next_step } = await awaitChoice(guest, 'n1', 'different copies of the UEFI variables');
  expect(state).toBe('down');
  expect(await guest.promotions()).toBe(0);
  const [, command = 'false'] = /run there: (.*)$/.exec(next_step ?? '') ?? [];
  expect(await shell(guest, 'n2', command)).toContain('n1 has another copy of the UEFI variables');
  expect(await guest.protected()).toBe('n2');
  expect(await guest.promotions()).toBe(1);
  await shell(
    guest,
    'n1',
    `cmp ${nvram}.before-kemari /var/lib/unwanted.fd && ! cmp ${nvram} /var/lib/unwanted.fd`,
  );
});
