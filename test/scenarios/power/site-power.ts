// Cuts the power of the nodes, the shared storage and the witness. Every write that was not flushed is lost.
import { existsSync } from 'node:fs';
import { readFile } from 'node:fs/promises';
import { beforeAll, expect, test } from 'vitest';
import { domainXml, writeDomain } from '../../lab/kemari/domain.js';
import { hasJournal, tuneWithJournal } from '../../lab/kemari/journal.js';
import { createCommand } from '../../lab/kemari/resource.js';
import { Witness } from '../../lab/kemari/witness.js';
import { QNETD_ADDRESS } from '../../lab/networks.js';
import { VOLATILE_FOLDERS } from '../../lab/power/volatile-disks.js';
import type { FileSystem } from '../../lab/settings.js';
import { skipFlushes } from '../../lab/slow-storage.js';
import { WriteVerifier, capBackoff } from '../../lab/traffic/write-verifier.js';
import { shell } from '../admin/boot-steps.js';
import { useProtectedGuest } from '../hooks.js';
import { installRemoteShell, verifyFrom } from '../operations/remote-shell.js';
import { ProtectedGuest, RESOURCE } from '../protected-guest.js';
import { resumeOnJournal } from '../witness/journal-steps.js';

/** The guest writes each entry to both disks. */
const [SHARED, REPLICATED] = ['/srv/vm1.img', '/var/lib/images/vm1.img'];
const ENTRY_BYTES = 4096;

async function createGuest(guest: ProtectedGuest): Promise<void> {
  const { lab } = guest;
  // In a full image, no write needs a commit of the host's file system, which would flush the disk.
  const create = (image: string) => `head -c 32M /dev/zero >${image}`;
  await shell(guest, 'n1', create(SHARED));
  for (const node of lab.nodes) await shell(guest, node, create(REPLICATED));
  const second = `<disk type='file'><source file='${REPLICATED}'/><target dev='vdb' bus='virtio'/></disk>`;
  const xml = domainXml({ memory_mib: 128, disk: { source: SHARED } }).replace('</disk>', `$&${second}`);
  await writeDomain(lab, RESOURCE, xml);
  await lab.node('n1').run(createCommand(RESOURCE, { disk_mode: 'vda:shared;vdb:replicated' }));
  await guest.protected();
  await Promise.all([tuneWithJournal(guest), installRemoteShell(guest), capBackoff(lab)]);
  for (const node of lab.nodes) await lab.node(node).run(['sync', '-f', '/srv', ...VOLATILE_FOLDERS]);
}

async function startWriting({ lab }: ProtectedGuest): Promise<WriteVerifier> {
  const verifier = await WriteVerifier.open(lab, 'file', { pause_s: 0.02 });
  await verifier.waitForEntries(30);
  return verifier;
}

async function cutPower({ lab }: ProtectedGuest): Promise<void> {
  await Promise.all(lab.nodes.map((node) => lab.power.crash(node)));
  await new Witness(lab, QNETD_ADDRESS).kill();
}

/** Counts the confirmed entries that the shared image and each node's copy lack. */
async function lostEntries({ lab }: ProtectedGuest, confirmed: number) {
  const count = async (node: string, path: string) => {
    const image = await readFile(lab.onDisk(node, path));
    const isLost = (entry: number) =>
      !image
        .subarray(entry * ENTRY_BYTES, (entry + 1) * ENTRY_BYTES)
        .equals(Buffer.alloc(ENTRY_BYTES, `entry ${entry}\n`));
    return [...Array(confirmed).keys()].filter(isLost).length;
  };
  return {
    shared: await count('n1', SHARED),
    n1: await count('n1', REPLICATED),
    n2: await count('n2', REPLICATED),
  };
}

/** Restores the power. The guest must boot without an operator, with every confirmed entry and with equal copies. */
async function expectRecovery(guest: ProtectedGuest, confirmed: number): Promise<void> {
  const { lab } = guest;
  await new Witness(lab, QNETD_ADDRESS).start();
  await Promise.all(lab.nodes.map((node) => lab.power.on(node)));
  const primary = await guest.protected();
  expect(await lostEntries(guest, confirmed)).toEqual({ shared: 0, n1: 0, n2: 0 });
  // The unconfirmed entry may be on one disk only, so the guest writes it again before it counts them all.
  const verifier = await WriteVerifier.open(lab, 'file', { first: confirmed, pause_s: 0.02 });
  await verifier.waitForEntries(2);
  await verifier.close();
  expect(await verifyFrom(guest, primary)).toMatchObject({ exit_code: 0 });
}

export function testSitePower(volatile_disks: FileSystem): void {
  let guest: ProtectedGuest;
  beforeAll(async () => {
    guest = await ProtectedGuest.hosts({ qdevice: true, default_timers: true, volatile_disks });
    await createGuest(guest);
  });
  useProtectedGuest(() => guest);

  test('a pending failover journal keeps every confirmed write, and is merged at the next boot', async () => {
    const { secondary, verifier } = await resumeOnJournal(guest);
    await cutPower(guest);
    expect((await lostEntries(guest, verifier.entries)).shared).toBeGreaterThan(0);
    await expectRecovery(guest, verifier.entries);
    expect(hasJournal(guest.lab, secondary, RESOURCE)).toBe(false);
  });

  test('shared and replicated disks keep every confirmed write, and a new key survives', async () => {
    const { lab } = guest;
    const [created, replaced] = ['/etc/kemari/new/folder/sync.key', '/etc/kemari/other.key'];
    const keys = () =>
      Promise.all(
        [lab.onDisk('n1', created), lab.onDisk('n2', replaced)].map((path) => readFile(path, 'utf8')),
      );
    const verifier = await startWriting(guest);
    await shell(
      guest,
      'n2',
      `kemari keygen ${replaced}; sync -f ${replaced}; kemari keygen --force ${replaced}`,
    );
    await shell(guest, 'n1', `kemari keygen ${created}`);
    const before = await keys();
    await cutPower(guest);
    expect(await lostEntries(guest, verifier.entries)).toEqual({ shared: 0, n1: 0, n2: 0 });
    expect(await keys()).toEqual(before);
    await expectRecovery(guest, verifier.entries);
  });

  // XFS commits its log every 30 s, which also flushes the disk. A control there could lose nothing.
  if (volatile_disks !== 'ext4') return;
  test('control: every disk loses confirmed writes if the flushes of the engine do nothing', async () => {
    const { lab } = guest;
    for (const node of lab.nodes) await skipFlushes(lab, node, RESOURCE, [SHARED, REPLICATED]);
    const verifier = await startWriting(guest);
    await shell(guest, 'n1', 'touch /etc/kemari/unflushed');
    await cutPower(guest);
    for (const [disk, lost] of Object.entries(await lostEntries(guest, verifier.entries)))
      expect(lost, disk).toBeGreaterThan(0);
    expect(existsSync(lab.onDisk('n1', '/etc/kemari/unflushed'))).toBe(false);
  });
}
