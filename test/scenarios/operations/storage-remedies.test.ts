// Causes faults of an image, and follows the remedy that Kemari prints for each.
import { afterEach, beforeAll, expect, test } from 'vitest';
import { markCorrupt } from '../../fixtures/corrupt-image.js';
import { domainPath, domainXml, writeDomain, type DiskOptions } from '../../lab/kemari/domain.js';
import { createCommand } from '../../lab/kemari/resource.js';
import { VERIFIER_DISK_SIZE, WriteVerifier } from '../../lab/traffic/write-verifier.js';
import { awaitReason, awaitService, shell, useCluster } from '../admin/boot-steps.js';
import { ProtectedGuest, RESOURCE } from '../protected-guest.js';

let guest: ProtectedGuest;
beforeAll(async () => {
  guest = await ProtectedGuest.hosts();
});
useCluster(() => guest);
afterEach(async () => {
  await shell(guest, 'n1', `pcs resource disable ${RESOURCE} --wait; pcs resource delete ${RESOURCE}`);
  await onAllNodes(`rm -rf /var/lib/kemari/${RESOURCE}`);
});

const DISABLE = `pcs resource disable ${RESOURCE} --wait`;
const ENABLE = `pcs resource enable ${RESOURCE}`;
const CLEANUP = `pcs resource cleanup ${RESOURCE}`;

async function onAllNodes(line: string): Promise<void> {
  for (const node of guest.lab.nodes) await shell(guest, node, line);
}

async function create(disk: DiskOptions, disk_mode: 'shared' | 'replicated'): Promise<void> {
  await writeDomain(guest.lab, RESOURCE, domainXml({ disk }));
  await guest.lab.node('n1').run(createCommand(RESOURCE, { disk_mode }));
}

const createQcow2 = (path: string): string => `qemu-img create -f qcow2 ${path} ${VERIFIER_DISK_SIZE}`;

/** @returns the number of entries that the guest's disk has afterwards */
async function writeEntries(): Promise<number> {
  const verifier = await WriteVerifier.open(guest.lab);
  await verifier.waitForEntries(20);
  await verifier.close();
  return verifier.entries;
}

async function expectEntries(count: number): Promise<void> {
  await guest.protected();
  const verifier = await WriteVerifier.open(guest.lab);
  expect(verifier.entries).toBe(count);
  await verifier.close();
}

/** Returns the first group of the pattern. */
function partOf(text: string | null, pattern: RegExp): string {
  expect(text).toMatch(pattern);
  return pattern.exec(text ?? '')?.[1] ?? '';
}

test('an image that does not fill the larger sectors of the secondary', async () => {
  const source = '/var/lib/sectors/vm1.img';
  for (const [node, sector_bytes] of Object.entries({ n1: 512, n2: 4096 }))
    await shell(
      guest,
      node,
      // The kernel detaches a busy device when its last mount has gone.
      `mkdir /var/lib/sectors; truncate -s 1G /var/lib/volume
       device=$(losetup --find --show --sector-size ${sector_bytes} /var/lib/volume)
       trap 'losetup --detach $device' EXIT
       mkfs.ext4 -q $device; mount $device /var/lib/sectors; truncate -s ${2 ** 28 + 512} ${source}`,
    );
  // A node with a blank disk would wait for the other one.
  await shell(guest, 'n1', `printf data | dd of=${source} bs=1 seek=1000000 conv=notrunc`);
  await create({ source }, 'replicated');
  const { reason, next_step } = await awaitReason(guest, 'n1', 'must be extended');
  const written = await writeEntries();
  await shell(guest, 'n1', DISABLE);
  await onAllNodes(partOf(reason, /stop the VM, and run on all nodes: (truncate \S+ \S+ \S+img)/));
  await shell(guest, 'n1', `${partOf(next_step, /run: (.*)/)}; ${ENABLE}`);
  await expectEntries(written);
});

test("the primary's copy of a qcow2 image is marked corrupt", async () => {
  const source = '/var/lib/vm1.qcow2';
  await onAllNodes(createQcow2(source));
  await create({ source, format: 'qcow2' }, 'replicated');
  const node = await guest.protected();
  const verifier = await WriteVerifier.open(guest.lab);
  await verifier.waitForEntries(20);
  // QEMU fails all further requests when it marks an image.
  await shell(guest, node, `${markCorrupt(source)}; kill -KILL $(pidof qemu-storage-daemon)`);
  await guest.promotedOn(guest.other(node));
  const { next_step } = await awaitReason(guest, node, 'Image is corrupt');
  expect(next_step).toContain('follow "Move or replace a replicated disk" in docs/storage.md');
  const clone = `${RESOURCE}-clone ${node}`;
  await shell(
    guest,
    node,
    `pcs resource ban ${clone} --wait; ${createQcow2(source)}; pcs resource clear ${clone}; ${CLEANUP}`,
  );
  await guest.protected();
  await shell(guest, node, `pcs resource move ${clone} --promoted`);
  expect(await guest.protected()).toBe(node);
  await verifier.waitForEntries(20);
  await verifier.close();
});

test('a shared qcow2 image is marked corrupt at a boot', async () => {
  const source = '/srv/vm1.qcow2';
  const bootCorrupt = async () => {
    await shell(guest, 'n1', `${DISABLE}; ${markCorrupt(source)}; ${ENABLE}`);
    return (await awaitReason(guest, 'n1', 'is marked corrupt')).next_step;
  };
  await shell(guest, 'n1', createQcow2(source));
  await create({ source, format: 'qcow2' }, 'shared');
  const primary = await guest.protected();
  const saved = await writeEntries();
  await shell(guest, primary, `kemari backup ${RESOURCE} /srv/backup`);
  const written = await writeEntries();

  const step = await bootCorrupt();
  await shell(guest, partOf(step, /run on (\w+):/), partOf(step, /: (qemu-img check [^;]*);/));
  await expectEntries(written);

  expect(await bootCorrupt()).toContain('rename the image and restore a backup');
  const restore = `mv ${source} ${source}.old; kemari restore ${RESOURCE} /srv/backup`;
  await shell(guest, 'n1', `${DISABLE}; ${restore}; ${ENABLE}`);
  await expectEntries(saved);
});

test('the only current copy of a qcow2 image is marked corrupt at a boot', async () => {
  const source = '/var/lib/current.qcow2';
  await onAllNodes(createQcow2(source));
  await create({ source, format: 'qcow2' }, 'replicated');
  const node = await guest.protected();
  await shell(guest, node, `pcs resource ban ${RESOURCE}-clone ${guest.other(node)} --wait`);
  const written = await writeEntries();
  await shell(guest, node, `${markCorrupt(source)}; ${DISABLE}`);
  await shell(guest, node, `pcs resource clear ${RESOURCE}-clone; ${ENABLE}`);
  const { next_step } = await awaitReason(guest, node, 'is marked corrupt');
  await shell(guest, partOf(next_step, /run on (\w+):/), partOf(next_step, /: (qemu-img check [^;]*);/));
  await expectEntries(written);
});

test('an image is on a file system without O_DIRECT', async () => {
  const source = '/var/lib/ramfs/vm1.img';
  const moved = '/var/lib/moved.img';
  const checkConfig = () => guest.lab.exec('n1', ['kemari', 'check-config', domainPath(RESOURCE)]);
  const remedy = `${source} is on a file system without O_DIRECT: move it to one that supports O_DIRECT`;
  await onAllNodes(`mkdir /var/lib/ramfs; mount -t ramfs none /var/lib/ramfs; truncate -s 16M ${source}`);
  await create({ source }, 'replicated');
  const { next_step } = await awaitReason(guest, 'n1', remedy);
  const refused = await checkConfig();
  expect(refused.exit_code).toBe(2);
  expect(refused.stdout).toContain(remedy);
  await onAllNodes(`mv ${source} ${moved}; sed -i 's|${source}|${moved}|' ${domainPath(RESOURCE)}`);
  expect((await checkConfig()).exit_code).toBe(0);
  await shell(guest, 'n1', partOf(next_step, /run: (.*)/));
  await guest.protected();
  await awaitService(guest);
});
