// Shared steps of the scenarios in which a node returns from a snapshot.
import { readFile } from 'node:fs/promises';
import { expect, onTestFinished } from 'vitest';
import { writeStory } from '../../chaos/timeline.js';
import { domainXml, writeDomain } from '../../lab/kemari/domain.js';
import { ask } from '../../lab/kemari/guest-shell.js';
import { createCommand, moveCommand } from '../../lab/kemari/resource.js';
import { startCluster, stopCluster } from '../../lab/node-changes.js';
import { Snapshot } from '../../lab/snapshot.js';
import { DISTANT_BLOCKS_MIB, DistantBlocks } from '../../lab/traffic/distant-blocks.js';
import { COUNTER_PORT } from '../../lab/traffic/traffic.js';
import { waitFor } from '../../lab/wait-for.js';
import { outputOf, pcsResource } from '../operations/disk-commands.js';
import { installRemoteShell, verifyFrom } from '../operations/remote-shell.js';
import { ProtectedGuest, RESOURCE } from '../protected-guest.js';

export const IMAGE = '/var/lib/vm1.img';
export const WAIT = { timeout_ms: 120_000, interval_ms: 500 };
/** The bits of a dirty bitmap follow a header of one page. Two bytes cover 1 MiB, and the first 16 MiB are left out. */
const COUNT_DIRTY_BYTES = `tail -c +${4097 + 32} /var/lib/kemari/${RESOURCE}/vda.marks | head -c ${2 * DISTANT_BLOCKS_MIB - 32} | tr -d '\\0' | wc -c`;

export interface RollbackCluster {
  readonly guest: ProtectedGuest;
  readonly blocks: DistantBlocks;
  /** The roles at the start of the test. */
  readonly primary: string;
  readonly secondary: string;
}

/** Starts a cluster for one test. Its guest is protected, and has written one block to its replicated disk. */
export async function startRollbackCluster(): Promise<RollbackCluster> {
  const began_ms = Date.now();
  const guest = await ProtectedGuest.hosts();
  const { lab } = guest;
  onTestFinished(async ({ task }) => {
    const error = task.result?.errors?.[0];
    if (error) console.error(`the event timeline is in ${await writeStory(lab, task.name, began_ms, error)}`);
    await lab.down();
  });
  for (const node of lab.nodes) await lab.node(node).run(['truncate', '-s', `${DISTANT_BLOCKS_MIB}M`, IMAGE]);
  const xml = domainXml({ disk: { source: IMAGE } }).replace('</cmdline>', ' kemari.shell=1$&');
  await writeDomain(lab, RESOURCE, xml);
  await installRemoteShell(guest);
  await lab.node('n1').run(createCommand(RESOURCE, { disk_mode: 'replicated' }));
  const primary = await guest.protected();
  const cluster = { guest, blocks: new DistantBlocks(lab), primary, secondary: guest.other(primary) };
  await writeAndClear(cluster);
  return cluster;
}

/** Writes a block, and waits until neither node's dirty bitmap records that write. Returns the text of the block. */
export async function writeAndClear({ guest: { lab }, blocks }: RollbackCluster): Promise<string> {
  const text = await blocks.write();
  for (const node of lab.nodes) {
    const isClear = async () => {
      // The secondary keeps the bit of the guest's last write until another write follows.
      await ask(lab, COUNTER_PORT, 'note 0');
      return (await lab.node(node).run(['sh', '-c', COUNT_DIRTY_BYTES])) === '0';
    };
    await waitFor(`${node} to clear its dirty bitmap`, isClear, WAIT);
  }
  return text;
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
  const { guest } = cluster;
  await pcsResource(guest, 'disable');
  const node = (await syncOf(cluster, 'n1')) === 'clean' ? 'n1' : 'n2';
  expect(await syncOf(cluster, node)).toBe('clean');
  const snapshot = await snapshotOf(cluster, node);
  await pcsResource(guest, 'enable');
  await guest.protected();
  return snapshot;
}
