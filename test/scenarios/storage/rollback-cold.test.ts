// The whole cluster stops, and one node returns from a snapshot.
import { describe, expect, test } from 'vitest';
import { SITE_STOPS, startSite, stopSite } from '../../lab/site.js';
import type { Snapshot } from '../../lab/snapshot.js';
import { awaitReason, follow } from '../admin/boot-steps.js';
import {
  expectAllWrites,
  snapshotOf,
  startRollbackCluster,
  writeAndClear,
  snapshotOfDisabled,
  syncOf,
  type RollbackCluster,
} from './rollback-steps.js';

describe.for(SITE_STOPS)('after %s of the whole cluster', (how) => {
  async function expectNewerCopyBoots(cluster: RollbackCluster, snapshot: Snapshot): Promise<void> {
    const { guest } = cluster;
    await writeAndClear(cluster);
    const boots = await guest.coldBoots();
    await stopSite(guest.lab, how);
    const other = guest.other(snapshot.node);
    // A shutdown can outdate the other copy. The rollback may then have destroyed the guest's last writes.
    const needs_choice = how === 'a shutdown' && (await syncOf(cluster, other)) === 'outdated';
    await snapshot.restore();
    await startSite(guest.lab);
    if (needs_choice) {
      const advice = await awaitReason(guest, other, `${snapshot.node} has gone back in time`);
      expect(await guest.coldBoots()).toBe(boots);
      await follow(guest, advice);
    }
    await expectAllWrites(cluster);
    expect(await guest.coldBoots()).toBe(boots + 1);
  }

  test.for(['secondary', 'primary'] as const)(
    'the newer copy boots if the %s returns from a snapshot of the same run',
    async (side) => {
      const cluster = await startRollbackCluster();
      await expectNewerCopyBoots(cluster, await snapshotOf(cluster, cluster[side]));
    },
  );

  test('the newer copy boots if a node returns from a snapshot of the disabled VM', async () => {
    const cluster = await startRollbackCluster();
    await expectNewerCopyBoots(cluster, await snapshotOfDisabled(cluster));
  });
});
