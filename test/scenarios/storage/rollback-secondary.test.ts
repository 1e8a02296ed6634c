// The gate runs this test. rollback.test.ts has the other rollbacks.
import { expect, test } from 'vitest';
import {
  expectAllWrites,
  rollBack,
  snapshotOf,
  startRollbackCluster,
  writeAndClear,
} from './rollback-steps.js';

test('a secondary that returns from a snapshot of its running instance receives the later writes', async () => {
  const cluster = await startRollbackCluster();
  const snapshot = await snapshotOf(cluster, cluster.secondary);
  await writeAndClear(cluster);
  await rollBack(cluster, snapshot);
  await expectAllWrites(cluster);
  expect(await cluster.guest.coldBoots()).toBe(1);
});
