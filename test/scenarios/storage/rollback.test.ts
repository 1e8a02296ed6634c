// A node returns from a snapshot, with its image, its state directory and its CIB. See also rollback-secondary.test.ts.
import { readFile } from 'node:fs/promises';
import { describe, expect, test } from 'vitest';
import { SITE_STOPS, startSite, stopSite } from '../../lab/site.js';
import type { Snapshot } from '../../lab/snapshot.js';
import { awaitReason, follow, startAlone } from '../admin/boot-steps.js';
import { pcsResource } from '../operations/disk-commands.js';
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
  type RollbackCluster,
} from './rollback-steps.js';

/** The replication state that a node has stored. The node may be off. */
async function syncOf({ guest }: RollbackCluster, node: string): Promise<string> {
  const path = guest.lab.onDisk(node, `/var/lib/kemari/${guest.resource}/state.json`);
  return (JSON.parse(await readFile(path, 'utf8')) as { sync: string }).sync;
}

/** Takes a snapshot of the node that may boot the guest alone, while the VM is disabled. Then boots the guest again. */
async function snapshotOfDisabled(cluster: RollbackCluster): Promise<Snapshot> {
  const { guest } = cluster;
  await pcsResource(guest, 'disable');
  const node = (await syncOf(cluster, 'n1')) === 'clean' ? 'n1' : 'n2';
  expect(await syncOf(cluster, node)).toBe('clean');
  const snapshot = await snapshotOf(cluster, node);
  await pcsResource(guest, 'enable');
  await guest.protected();
  return snapshot;
}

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
    await expectChoice(cluster, await snapshotOfDisabled(cluster), () => Promise.resolve());
  });
});
