// Only a node's disk returns from a snapshot, as with LVM or ZFS. Its state directory and its CIB stay as they are.
import { expect, test } from 'vitest';
import { poweredOff } from '../../chaos/pending-fencing.js';
import { startSite, stopSite } from '../../lab/site.js';
import { Snapshot } from '../../lab/snapshot.js';
import { shell } from '../admin/boot-steps.js';
import {
  DEVICE,
  IMAGE,
  awaitClearBitmaps,
  expectAllWrites,
  forbidReboots,
  startReplicatedGuest,
  writeAndRecord,
} from './rollback-steps.js';

const DEVICE_SNAPSHOT = '/var/lib/vm1.snapshot';

test('a secondary whose block device is rolled back during a standby receives the later writes', async () => {
  const cluster = await startReplicatedGuest({ has_device: true });
  const { guest, secondary } = cluster;
  await shell(guest, secondary, `dd if=${DEVICE} of=${DEVICE_SNAPSHOT} bs=1M iflag=direct conv=sparse`);
  // A resync repeats the last writes in any case, so the first of these must be older.
  for (let write = 0; write < 3; write += 1) await writeAndRecord(cluster);
  await shell(guest, secondary, `pcs node standby ${secondary} --wait`);
  await shell(guest, secondary, `dd if=${DEVICE_SNAPSHOT} of=${DEVICE} bs=1M oflag=direct conv=fsync`);
  await shell(guest, secondary, `pcs node unstandby ${secondary}`);
  await expectAllWrites(cluster);
  expect(await guest.coldBoots()).toBe(1);
});

test('a secondary whose image is rolled back after a crash receives the later writes', async () => {
  const cluster = await startReplicatedGuest();
  const { guest, primary, secondary } = cluster;
  const { lab } = guest;
  await forbidReboots(cluster);
  const snapshot = await Snapshot.ofImages(lab, secondary, [IMAGE]);
  await writeAndRecord(cluster);
  await awaitClearBitmaps(cluster);
  const since_ms = Date.now();
  await lab.power.crash(secondary);
  await poweredOff(cluster, since_ms, [secondary]);
  await guest.state(primary, ['solo']);
  await snapshot.restore();
  await lab.power.on(secondary);
  await expectAllWrites(cluster);
  expect(await guest.coldBoots()).toBe(1);
});

test("the other copy boots if the primary's image is rolled back after a power failure of the site", async () => {
  const cluster = await startReplicatedGuest();
  const { guest, primary, secondary } = cluster;
  const snapshot = await Snapshot.ofImages(guest.lab, primary, [IMAGE]);
  await writeAndRecord(cluster);
  await stopSite(guest.lab, 'a power failure');
  await snapshot.restore();
  await startSite(guest.lab);
  expect(await guest.protected()).toBe(secondary);
  await expectAllWrites(cluster);
  expect(await guest.coldBoots()).toBe(2);
});
