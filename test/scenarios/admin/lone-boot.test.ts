// A node returns from a snapshot, and boots the guest while the newer node is off. storage/rollback.test.ts has the basic cases.
import { truncate } from 'node:fs/promises';
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { ask } from '../../lab/kemari/guest-shell.js';
import { stopSite } from '../../lab/site.js';
import { COUNTER_PORT } from '../../lab/traffic/traffic.js';
import {
  STATE_DIR,
  WAIT,
  enableOn,
  expectChoice,
  forbidReboots,
  imageHas,
  moveTo,
  snapshotOfDisabled,
  startReplicatedGuest,
  writeAndRecord,
} from '../storage/rollback-steps.js';
import { pcsResource } from '../operations/disk-commands.js';
import { awaitReason, follow, shell } from './boot-steps.js';

/** The header and one page of bits. Releases up to 0.7.0 write no more than that for this disk. */
const BITMAP_WITHOUT_POINTS_BYTES = 8192;
/** Exceeds the sync points that the pair records after the snapshot. */
const MORE_POINTS = 15;

test('the newer node keeps its disk after a boot from a bitmap without sync points', async () => {
  const cluster = await startReplicatedGuest();
  await forbidReboots(cluster);
  const snapshot = await snapshotOfDisabled(cluster);
  const { node } = snapshot;
  const restore = async (): Promise<void> => {
    await snapshot.restore();
    await truncate(cluster.guest.lab.onDisk(node, `${STATE_DIR}/vda.marks`), BITMAP_WITHOUT_POINTS_BYTES);
  };
  await expectChoice(cluster, { node, restore }, () => enableOn(cluster, node));
});

test('the newer node keeps its disk after the restored node has replicated to a third node', async () => {
  const cluster = await startReplicatedGuest({ nodes: 3 });
  const { guest, blocks, primary, secondary } = cluster;
  const { lab } = guest;
  const clone = `${guest.resource}-clone`;
  const third = lab.nodes.find((node) => node !== primary && node !== secondary) ?? '';
  await forbidReboots(cluster);
  await pcsResource(guest, 'ban', third);
  const [common] = await blocks.read();
  const snapshot = await snapshotOfDisabled(cluster);
  const restored = snapshot.node;
  const absent = restored === primary ? secondary : primary;
  const only_there = await writeAndRecord(cluster);
  await stopSite(lab, 'a power failure');
  await snapshot.restore();

  // The third node has the newest CIB, in which the VM is enabled.
  await Promise.all([restored, third].map((node) => lab.power.on(node)));
  await guest.promotedOn(restored, WAIT.timeout_ms);
  await shell(guest, restored, `pcs resource clear ${clone} ${third}`);
  expect(await guest.protected()).toBe(restored);
  // The third node must share more sync points with the restored node than the absent node has.
  const only_here = await writeAndRecord(cluster);
  for (let write = 0; write < MORE_POINTS; write += 1) {
    await ask(lab, COUNTER_PORT, 'note 0');
    await sleep(1000);
  }

  await lab.power.on(absent);
  await lab.settled(WAIT.timeout_ms);
  await pcsResource(guest, 'ban', third);
  const advice = await awaitReason(guest, restored, 'keeps its disks');
  expect(await imageHas(cluster, absent, only_there)).toBe(true);

  await follow(guest, advice);
  expect(await guest.protected()).toBe(restored);
  await moveTo(cluster, absent);
  expect(await blocks.read()).toEqual([common, '', only_here]);
});
