// A node returns from a snapshot, with its image, its state directory and its CIB. The other rollback-*.test.ts have further cases.
import { describe, expect, test } from 'vitest';
import { awaitReason, follow } from '../admin/boot-steps.js';
import {
  enableOn,
  expectAllWrites,
  expectChoice,
  forbidReboots,
  moveTo,
  rollBack,
  snapshotOf,
  snapshotOfStopped,
  startRollbackCluster,
  writeAndClear,
  snapshotOfDisabled,
} from './rollback-steps.js';

describe('while the guest runs', () => {
  test('a secondary that returns from a snapshot of its stopped instance receives the later writes', async () => {
    const cluster = await startRollbackCluster();
    const snapshot = await snapshotOfStopped(cluster, cluster.secondary);
    await writeAndClear(cluster);
    await rollBack(cluster, snapshot);
    await expectAllWrites(cluster);
    expect(await cluster.guest.coldBoots()).toBe(1);
  });

  test('a former primary that returns from a snapshot of that role receives the later writes', async () => {
    const cluster = await startRollbackCluster();
    const snapshot = await snapshotOf(cluster, cluster.primary);
    await cluster.blocks.write();
    await moveTo(cluster, cluster.secondary);
    await writeAndClear(cluster);
    await rollBack(cluster, snapshot);
    await expectAllWrites(cluster);
    expect(await cluster.guest.coldBoots()).toBe(1);
  });
});

describe('if the node has run the guest alone since its rollback', () => {
  test('after a forced boot, the other node keeps its disk until the operator follows the advice', async () => {
    const cluster = await startRollbackCluster();
    await forbidReboots(cluster);
    const { guest, primary } = cluster;
    await expectChoice(cluster, await snapshotOf(cluster, primary), async () =>
      follow(guest, await awaitReason(guest, primary, 'has not reported its state')),
    );
  });

  test('after a boot from a clean state, the other node keeps its disk until the operator follows the advice', async () => {
    const cluster = await startRollbackCluster();
    await forbidReboots(cluster);
    const snapshot = await snapshotOfDisabled(cluster);
    await expectChoice(cluster, snapshot, () => enableOn(cluster, snapshot.node));
  });
});
