// Shared steps of the scenarios in which a node or its disk returns from a snapshot.
import { readFile } from 'node:fs/promises';
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, onTestFinished } from 'vitest';
import { writeStory } from '../../chaos/timeline.js';
import { domainXml, writeDomain } from '../../lab/kemari/domain.js';
import { ask } from '../../lab/kemari/guest-shell.js';
import { createCommand, moveCommand } from '../../lab/kemari/resource.js';
import { startCluster, stopCluster } from '../../lab/node-changes.js';
import { stopSite } from '../../lab/site.js';
import { Snapshot } from '../../lab/snapshot.js';
import { DISTANT_BLOCKS_MIB, DistantBlocks } from '../../lab/traffic/distant-blocks.js';
import { COUNTER_PORT } from '../../lab/traffic/traffic.js';
import { waitFor } from '../../lab/wait-for.js';
import { awaitReason, follow, startAlone } from '../admin/boot-steps.js';
import { outputOf, pcsResource } from '../operations/disk-commands.js';
import { installRemoteShell, verifyFrom } from '../operations/remote-shell.js';
import { ProtectedGuest, RESOURCE, type HostOptions } from '../protected-guest.js';

export const IMAGE = '/var/lib/vm1.img';
export const DEVICE = '/var/lib/vm1.device';
export const STATE_DIR = `/var/lib/kemari/${RESOURCE}`;
export const WAIT = { timeout_ms: 120_000, interval_ms: 500 };
/** The bits of a dirty bitmap follow a header of one page. Two bytes cover 1 MiB, and the first 16 MiB are left out. */
const COUNT_DIRTY_BYTES = `tail -c +${4097 + 32} ${STATE_DIR}/vda.marks | head -c ${2 * DISTANT_BLOCKS_MIB - 32} | tr -d '\\0' | wc -c`;
/** An engine needs about 2 s after a flush to record a sync point and to sample the block. */
const RECORD_MS = 3000;
/** Attaches a loop device to the image. The kernel detaches it when the node's power-off ends the process that holds it. */
const ATTACH_DEVICE = `device=$(losetup --find --show ${IMAGE})
exec 3<"$device"
losetup --detach "$device"
setsid sleep infinity </dev/null &>/dev/null &
ln -s "$device" ${DEVICE}`;

export interface RollbackCluster {
  readonly guest: ProtectedGuest;
  readonly blocks: DistantBlocks;
  /** The roles at the start of the test. */
  readonly primary: string;
  readonly secondary: string;
}

export interface ClusterOptions extends HostOptions {
  /** The guest's disk is the block device `DEVICE` on each node. Otherwise it is the file `IMAGE`. */
  readonly has_device?: boolean;
}

/** Starts a cluster for one test. Its guest is protected, and has written one block to its replicated disk. */
export async function startReplicatedGuest(options: ClusterOptions = {}): Promise<RollbackCluster> {
  const { has_device = false, ...hosts } = options;
  const began_ms = Date.now();
  const guest = await ProtectedGuest.hosts(hosts);
  const { lab } = guest;
  onTestFinished(async ({ task }) => {
    const error = task.result?.errors?.[0];
    if (error) console.error(`the event timeline is in ${await writeStory(lab, task.name, began_ms, error)}`);
    await lab.down();
  });
  for (const node of lab.nodes) {
    await lab.node(node).run(['truncate', '-s', `${DISTANT_BLOCKS_MIB}M`, IMAGE]);
    if (has_device) await lab.node(node).run(['bash', '-ec', ATTACH_DEVICE]);
  }
  const xml = domainXml({ disk: { source: IMAGE } }).replace('</cmdline>', ' kemari.shell=1$&');
  const withDevice = xml
    .replace("<disk type='file'", "<disk type='block'")
    .replace(`file='${IMAGE}'`, `dev='${DEVICE}'`);
  await writeDomain(lab, RESOURCE, has_device ? withDevice : xml);
  await installRemoteShell(guest);
  await lab.node('n1').run(createCommand(RESOURCE, { disk_mode: 'replicated' }));
  const primary = await guest.protected();
  const blocks = new DistantBlocks(lab);
  await blocks.write();
  // A disk with an empty first MiB would count as blank. Later requests for this entry write the same data.
  await waitFor("the guest's service", () => ask(lab, COUNTER_PORT, 'note 0'), WAIT);
  return { guest, blocks, primary, secondary: await guest.secondary() };
}

/** Like `startReplicatedGuest`. Also waits until neither node's dirty bitmap records the first block. */
export async function startRollbackCluster(): Promise<RollbackCluster> {
  const cluster = await startReplicatedGuest();
  await awaitClearBitmaps(cluster);
  return cluster;
}

/** Keeps the nodes that a test starts from powering the others on. */
export async function forbidReboots({ guest }: RollbackCluster): Promise<void> {
  await guest.lab.node('n1').run(['pcs', 'property', 'set', 'stonith-action=off']);
}

/** Writes a block, and gives both engines the time to record it. Returns the text of the block. */
export async function writeAndRecord({ blocks }: RollbackCluster): Promise<string> {
  const text = await blocks.write();
  await sleep(RECORD_MS);
  return text;
}

/** Writes a block, and waits until neither node's dirty bitmap records that write. Returns the text of the block. */
export async function writeAndClear(cluster: RollbackCluster): Promise<string> {
  const text = await cluster.blocks.write();
  await awaitClearBitmaps(cluster);
  return text;
}

/** Takes up to 30 s. */
export async function awaitClearBitmaps({ guest: { lab } }: RollbackCluster): Promise<void> {
  for (const node of lab.nodes) {
    const isClear = async () => {
      // The secondary keeps the bit of the guest's last write until another write follows.
      await ask(lab, COUNTER_PORT, 'note 0');
      return (await lab.node(node).run(['sh', '-c', COUNT_DIRTY_BYTES])) === '0';
    };
    await waitFor(`${node} to clear its dirty bitmap`, isClear, WAIT);
  }
}

export const snapshotOf = ({ guest }: RollbackCluster, node: string): Promise<Snapshot> =>
  Snapshot.take(guest.lab, node, [IMAGE]);

/** Takes a snapshot while Pacemaker is stopped on `node`. Returns when the guest is protected again. */
export async function snapshotOfStopped(cluster: RollbackCluster, node: string): Promise<Snapshot> {
  const { guest } = cluster;
  await stopCluster(guest.lab, node);
  const snapshot = await snapshotOf(cluster, node);
  await startCluster(guest.lab, node);
  await guest.protected();
  return snapshot;
}

/** Shuts a node down, and boots it from its snapshot. The guest keeps running on the other node. */
export async function rollBack({ guest: { lab } }: RollbackCluster, snapshot: Snapshot): Promise<void> {
  await stopCluster(lab, snapshot.node);
  await lab.power.off(snapshot.node);
  await snapshot.restore();
  await lab.power.on(snapshot.node);
}

export async function moveTo({ guest }: RollbackCluster, node: string): Promise<void> {
  await guest.lab.node(node).run(moveCommand(RESOURCE, node));
  expect(await guest.protected()).toBe(node);
}

/** Expects that the check passes without a command, and that both nodes have every flushed write. */
export async function expectAllWrites(cluster: RollbackCluster): Promise<void> {
  const { guest, blocks } = cluster;
  const primary = await guest.protected();
  await guest.lab.node(primary).run(['kemari', 'status', '--wait', '--check'], WAIT);
  await blocks.check();
  await moveTo(cluster, guest.other(primary));
  await blocks.check();
  await expectEqualDisks(cluster);
}

export async function expectEqualDisks({ guest }: RollbackCluster): Promise<void> {
  expect(outputOf(await verifyFrom(guest, await guest.protected(), '--json'))).toMatchObject({ equal: true });
}

/** The replication state that a node has stored. The node may be off. */
export async function syncOf({ guest }: RollbackCluster, node: string): Promise<string> {
  const path = guest.lab.onDisk(node, `/var/lib/kemari/${guest.resource}/state.json`);
  return (JSON.parse(await readFile(path, 'utf8')) as { sync: string }).sync;
}

/** Takes a snapshot of the node that may boot the guest alone, while the VM is disabled. Then boots the guest again. */
export async function snapshotOfDisabled(cluster: RollbackCluster): Promise<Snapshot> {
  const { guest, primary, secondary } = cluster;
  await pcsResource(guest, 'disable');
  const node = (await syncOf(cluster, primary)) === 'clean' ? primary : secondary;
  expect(await syncOf(cluster, node)).toBe('clean');
  const snapshot = await snapshotOf(cluster, node);
  await pcsResource(guest, 'enable');
  await guest.protected();
  return snapshot;
}

/** A snapshot of the disabled VM also has the CIB in which the VM is disabled. */
export function enableOn({ guest }: RollbackCluster, node: string): Promise<string> {
  return guest.lab.node(node).run(['pcs', 'resource', 'enable', `${guest.resource}-clone`]);
}

/** Whether the image of a running node contains the text of a block. */
export async function imageHas({ guest }: RollbackCluster, node: string, text: string): Promise<boolean> {
  const { exit_code, stderr } = await guest.lab.exec(node, ['grep', '--quiet', text, IMAGE]);
  expect(stderr).toBe('');
  return exit_code === 0;
}

/**
 * Lets a node return from a snapshot and run the guest alone. Expects that the other node keeps its disk until the operator
 * follows the advice.
 * @param boot makes the lone node boot the guest
 */
export async function expectChoice(
  cluster: RollbackCluster,
  snapshot: Pick<Snapshot, 'node' | 'restore'>,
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
  expect(await imageHas(cluster, absent, only_there)).toBe(true);
  await follow(guest, advice);
  expect(await guest.protected()).toBe(snapshot.node);
  await moveTo(cluster, absent);
  expect(await blocks.read()).toEqual([common, '', only_here]);
  await expectEqualDisks(cluster);
}
