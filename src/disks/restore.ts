import { randomUUID } from 'node:crypto';
import { readFile, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { AgentError, messageOf } from '../common/error.js';
import { limits } from '../common/limits.js';
import { clusterView } from '../pacemaker/dc-query.js';
import { placeConstraint, removeConstraint } from '../pacemaker/update-constraint.js';
import { bitmapPath } from '../state/bitmap-file.js';
import { DurableStore, initialState } from '../state/durable-state.js';
import { clearRestoreMarker, isRestoreIncomplete, markRestoreIncomplete } from '../state/restore-marker.js';
import type { ConfiguredVm } from './configured-vm.js';
import { decideRestore, whyBackupDiffers } from './decide-restore.js';
import { DOMAIN_FILE, imageOf, readBackup, type Manifest } from './manifest.js';
import { isActiveHere, peerStates, publishState } from './node-states.js';
import type { Reporter } from './reporter.js';
import { checkTarget, writeImage } from './write-image.js';

export interface RestoreOptions {
  /** An absolute path. */
  readonly directory: string;
  /** Accept the backup of a VM with another UUID. */
  readonly force: boolean;
  readonly signal: AbortSignal;
}

export interface Restored {
  readonly backup: Manifest;
  readonly disks: readonly string[];
}

/** Overwrites the writable disks of a stopped VM and makes this node the one that boots it. @throws AgentError */
export async function restore(
  vm: ConfiguredVm,
  options: RestoreOptions,
  report: Reporter,
): Promise<Restored> {
  const { paths, values } = vm;
  const { directory, signal } = options;
  const backup = await readBackup(directory);
  const differs = whyBackupDiffers(backup, { uuid: vm.vm.uuid, disks: vm.disks }, options.force);
  if (differs !== undefined) throw new AgentError('refused', differs);
  const disks = vm.disks
    .filter(({ read_only }) => !read_only)
    .map((disk) => ({ ...disk, bytes: backup.disks.find(({ name }) => name === disk.name)?.bytes ?? 0 }));
  const claim = await planClaim(vm);
  for (const disk of disks) await checkTarget(disk, disk.bytes);
  const xml = await readFile(join(directory, DOMAIN_FILE)).catch(() => undefined);
  if (xml?.equals(await readFile(values.config)) === false)
    report.warn(`${values.config} differs from ${DOMAIN_FILE} in the backup and stays unchanged`);
  if (signal.aborted) throw new AgentError('refused', 'cancelled');

  const isRepeated = isRestoreIncomplete(paths);
  await markRestoreIncomplete(paths);
  // A start that began before the marker existed has not seen it.
  if (await isActiveHere(vm)) {
    if (!isRepeated) await clearRestoreMarker(paths);
    throw new AgentError('refused', `${paths.resource} was started meanwhile: stop it and try again`);
  }
  try {
    await claim();
    const total = disks.reduce((sum, { bytes }) => sum + bytes, 0);
    let done = 0;
    for (const disk of disks) {
      await writeImage(imageOf(directory, disk.name), disk, signal, (share) => {
        report.progress('Restoring', done + share * disk.bytes, total);
      });
      done += disk.bytes;
      // Without its bitmap, the replica gets a new ID, which forces a full resync of the other node.
      await rm(bitmapPath(paths, disk.name), { force: true });
    }
    await clearRestoreMarker(paths);
  } catch (error) {
    const message = `restore failed, and ${paths.resource} cannot start until you repeat it on ${vm.node}: ${messageOf(error)}`;
    throw new AgentError('refused', message, { cause: error });
  }
  await publishState(vm);
  return { backup, disks: disks.map(({ name }) => name) };
}

/** Checks that the VM is stopped everywhere. Returns the step that bars the other nodes from booting it. */
async function planClaim(vm: ConfiguredVm): Promise<() => Promise<void>> {
  const { paths, node } = vm;
  const { resource } = paths;
  const store = new DurableStore(paths);
  const peers = await peerStates(vm);
  const { nodes, constraint, target } = await clusterView(resource, node, limits.cluster_tool_ms);
  if (constraint === null || target === undefined)
    throw new AgentError('refused', `the fencing constraint of ${resource} is malformed: check the CIB`);
  const decision = decideRestore({
    resource,
    me: node,
    is_active_here: await isActiveHere(vm),
    peers,
    roles: new Map([...nodes].map(([name, { role }]) => [name, role])),
    generations: [(await store.load())?.generation ?? 0, constraint?.generation ?? 0],
  });
  if (decision.kind === 'refuse') throw new AgentError('refused', decision.reason);
  const { generation } = decision;
  return async () => {
    await store.write({ ...initialState(vm.vm.uuid), generation, owner: node, sync: 'clean' });
    await publishState(vm);
    // Unlike the node state attribute, the constraint also applies while this node is offline.
    if (constraint) await removeConstraint(resource, constraint);
    await placeConstraint(resource, target, { owner: node, generation, engine_id: randomUUID() });
  };
}
