// A node returns from a snapshot, with its image, its state directory and its CIB. The other rollback-*.test.ts have further cases.
import { describe, expect, test } from 'vitest';
import { stopSite } from '../../lab/site.js';
import type { Snapshot } from '../../lab/snapshot.js';
import { awaitReason, follow, startAlone } from '../admin/boot-steps.js';
import {
  IMAGE,
  expectAllWrites,
  expectEqualDisks,
  moveTo,
  rollBack,
  snapshotOf,
  snapshotOfStopped,
  startRollbackCluster,
  writeAndClear,
  snapshotOfDisabled,
  type RollbackCluster,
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
  /** The lone node must not power its peer on. */
  async function startWithoutReboots(): Promise<RollbackCluster> {
    const cluster = await startRollbackCluster();
    await cluster.guest.lab.node('n1').run(['pcs', 'property', 'set', 'stonith-action=off']);
    return cluster;
  }

  /** @param boot makes the lone node boot the guest */
  async function expectChoice(
    cluster: RollbackCluster,
    snapshot: Snapshot,
    boot: () => Promise<unknown>,
  ): Promise<void> {
    const { guest, blocks } = cluster;
    const { lab } = guest;
    const absent = guest.other(snapshot.node);
    const [common] = await blocks.read();
    const only_there = await writeAndClear(cluster);
    await stopSite(lab, 'a power failure');
    await snapshot.restore();
    await startAlone(guest, snapshot.node);
    await boot();
    await guest.promotedOn(snapshot.node);
    const only_here = await blocks.write();

    await lab.power.on(absent);
    const advice = await awaitReason(guest, snapshot.node, 'keeps its disks');
    expect((await lab.exec(absent, ['kemari', 'status', '--check'])).exit_code).toBe(1);
    await lab.node(absent).run(['grep', '--quiet', only_there, IMAGE]);
    await follow(guest, advice);
    expect(await guest.protected()).toBe(snapshot.node);
    await moveTo(cluster, absent);
    expect(await blocks.read()).toEqual([common, '', only_here]);
    await expectEqualDisks(cluster);
  }

  test('after a forced boot, the other node keeps its disk until the operator follows the advice', async () => {
    const cluster = await startWithoutReboots();
    const { guest, primary } = cluster;
    await expectChoice(cluster, await snapshotOf(cluster, primary), async () =>
      follow(guest, await awaitReason(guest, primary, 'has not reported its state')),
    );
  });

  test('after a boot from a clean state, the other node keeps its disk until the operator follows the advice', async () => {
    const cluster = await startWithoutReboots();
    const snapshot = await snapshotOfDisabled(cluster);
    // The snapshot also has the CIB in which the VM is disabled.
    const enable = ['pcs', 'resource', 'enable', `${cluster.guest.resource}-clone`];
    await expectChoice(cluster, snapshot, () => cluster.guest.lab.node(snapshot.node).run(enable));
  });
});
