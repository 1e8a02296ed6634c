// Follows "Move a disk to other storage" in docs/storage.md, with and without the usual mistakes.
import { beforeAll, expect, test } from 'vitest';
import { VERIFIER_DISK_SIZE, WriteVerifier } from '../../lab/traffic/write-verifier.js';
import { awaitReason, follow, shell, useCluster } from '../admin/boot-steps.js';
import { ProtectedGuest } from '../protected-guest.js';

const XML = '/etc/kemari/vm1.xml';
const OLD = '/var/lib/vm1.img';
const NEW = '/var/lib/new.qcow2';
const STALE = '/var/lib/stale.qcow2';

let guest: ProtectedGuest;
beforeAll(async () => {
  guest = await ProtectedGuest.hosts();
  for (const node of guest.lab.nodes) await shell(guest, node, `truncate -s ${VERIFIER_DISK_SIZE} ${OLD}`);
  await guest.create({ disk: { source: OLD } }, { disk_mode: 'replicated' });
});
useCluster(() => guest);

const run = (line: string) => shell(guest, 'n1', line);
const useImage = (path: string, format: string) =>
  `sed -i -E "s,<source file='[^']*',<source file='${path}',; s,(name='qemu' type=)'\\w+',\\1'${format}'," ${XML}`;

async function whileBanned(node: string, line: string): Promise<void> {
  await run(`kemari status vm1 --wait; pcs resource ban vm1-clone ${node} --wait`);
  await shell(guest, node, line);
  await run(`pcs resource clear vm1-clone ${node}`);
}

/** Returns the number of entries on the disk. */
async function write(): Promise<number> {
  const verifier = await WriteVerifier.open(guest.lab);
  await verifier.waitForEntries(20);
  await verifier.close();
  return verifier.entries;
}

async function expectEntries(entries: number): Promise<void> {
  await guest.protected();
  const verifier = await WriteVerifier.open(guest.lab);
  expect(verifier.entries).toBe(entries);
  await verifier.close();
}

test('a replicated disk moves under a running guest, although one node gets a stale copy', async () => {
  const first = await guest.secondary();
  const second = guest.other(first);
  const verifier = await WriteVerifier.open(guest.lab, 'file', { pause_s: 0.05 });
  await verifier.waitForEntries(20);
  await shell(guest, second, `qemu-img convert -U -O qcow2 ${OLD} ${NEW}`);

  await whileBanned(
    first,
    `qemu-img create -f qcow2 ${NEW} ${VERIFIER_DISK_SIZE}; ${useImage(NEW, 'qcow2')}`,
  );
  expect(await guest.protected()).toBe(second);
  await whileBanned(second, useImage(NEW, 'qcow2'));
  await follow(guest, await awaitReason(guest, first, 'unknown data on vda'));
  expect(await guest.protected()).toBe(first);

  for (const node of guest.lab.nodes) await shell(guest, node, `rm ${OLD}`);
  await guest.killQemu(first);
  await guest.promotedOn(second);
  await verifier.waitForEntries(20);
  await verifier.close();
  expect(await guest.coldBoots()).toBe(1);
});

const disable = () => run('pcs resource disable vm1-clone --wait');

test('the guest does not boot from a stale copy while the other node has its disk', async () => {
  const owner = await guest.protected();
  await shell(guest, owner, `cp ${NEW} ${STALE}`);
  // A replica that has seen the shutdown is current, and the guest would boot there.
  await run(`pcs resource ban vm1-clone ${guest.other(owner)} --wait`);
  const entries = await write();
  const boots = await guest.coldBoots();
  await disable();
  await run('pcs resource clear vm1-clone');
  await shell(guest, owner, useImage(STALE, 'qcow2'));
  await run('pcs resource enable vm1-clone');
  await awaitReason(guest, 'n1', 'was replaced or modified outside Kemari');
  expect(await guest.coldBoots()).toBe(boots);
  await shell(guest, owner, useImage(NEW, 'qcow2'));
  await run('pcs resource restart vm1-clone');
  await expectEntries(entries);
});

test('a replicated disk moves on both nodes while the guest is stopped', async () => {
  const entries = await write();
  await disable();
  for (const node of guest.lab.nodes)
    await shell(guest, node, `qemu-img convert -O raw ${NEW} ${OLD}; ${useImage(OLD, 'raw')}`);
  await run('pcs resource enable vm1-clone');
  await follow(guest, await awaitReason(guest, 'n1', 'kemari invalidate'));
  await expectEntries(entries);
});

test('a shared disk moves while the guest is stopped, and the comparison rejects a stale copy', async () => {
  const [old, moved] = ['/srv/old.img', '/srv/new.qcow2'];
  await run('pcs resource disable vm1-clone --wait; pcs resource update vm1 disk_mode=');
  await run(`truncate -s ${VERIFIER_DISK_SIZE} ${old}`);
  for (const node of guest.lab.nodes) await shell(guest, node, useImage(old, 'raw'));
  await run('pcs resource enable vm1-clone');
  const primary = await guest.protected();
  const copy = `qemu-img convert -f raw -O qcow2 ${old} ${moved}`;
  const retire = `qemu-img compare -f raw -F qcow2 ${old} ${moved} && mv ${old} ${old}.moved`;
  await expect(shell(guest, primary, copy), 'the guest still runs').rejects.toThrow(/lock/);
  await run(copy.replace('-f', '-U -f'));
  const entries = await write();

  await run('pcs resource disable vm1-clone --wait');
  await expect(run(retire)).rejects.toThrow();
  await run(`${copy}; ${retire}`);
  for (const node of guest.lab.nodes) await shell(guest, node, useImage(moved, 'qcow2'));
  await run('pcs resource enable vm1-clone');
  await expectEntries(entries);
});
