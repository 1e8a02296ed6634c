import { randomUUID } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { monotonic, wallClock } from '../common/clock.js';
import { eraOf } from '../common/era.js';
import { AgentError, messageOf } from '../common/error.js';
import { limits } from '../common/limits.js';
import { downReason } from '../fencing/proof.js';
import { raiseAdminEpoch } from '../pacemaker/admin-epoch.js';
import { clusterView } from '../pacemaker/dc-query.js';
import { CONSTRAINT_REMEDY, RESTORE_IN_PROGRESS } from '../pacemaker/fencing-constraint.js';
import { placeConstraint, removeConstraint } from '../pacemaker/update-constraint.js';
import { markRestored } from '../state/disk-copies.js';
import { DurableStore, initialState } from '../state/durable-state.js';
import { knownEras, readForcedBoot, writeForcedBoot } from '../state/forced-boot.js';
import { labelOf, permitOverwrite, revokePermit } from '../state/overwrite-permit.js';
import {
  clearRestoreMarker,
  isRestoreIncomplete,
  markRestoreIncomplete,
  requireNoRunningRestore,
} from '../state/restore-marker.js';
import { highestPoint } from '../state/sync-points.js';
import { syncPointsAttribute } from '../supervisor/boot/attributes.js';
import { readXmlForBackup } from './backup-xml.js';
import { checkStorage } from './check-storage.js';
import { engineOf, type ConfiguredVm, type NamedDisk } from './configured-vm.js';
import { decideRestore } from './decide-restore.js';
import { requireOwnDisks } from '../ownership/find-owner.js';
import { checkKeptDisks } from './kept-disks.js';
import { DOMAIN_FILE, type Manifest } from './manifest.js';
import { awaitMergesEnded } from './merge-journal.js';
import { isActiveHere, peerStates, publishState } from './node-states.js';
import type { Reporter } from './reporter.js';
import { namesOf, selectDisks, type RestoreRequest, type Selection } from './select-disks.js';
import { StoredBackup } from './stored-backup.js';
import { checkTarget, createMissingImage, writeImages } from './write-image.js';

export interface RestoreOptions extends RestoreRequest {
  readonly signal: AbortSignal;
}

export interface Restored {
  readonly backup: Manifest;
  readonly disks: readonly string[];
  /** The writable disks that were not selected. */
  readonly kept: readonly string[];
}

/** Overwrites the selected disks of a stopped VM and makes this node the one that boots it. @throws AgentError */
export async function restore(
  vm: ConfiguredVm,
  options: RestoreOptions,
  report: Reporter,
): Promise<Restored> {
  const backup = await StoredBackup.open(options.directory);
  try {
    const { manifest } = backup;
    const selection = selectDisks(
      manifest,
      { resource: vm.paths.resource, uuid: vm.vm.uuid, disks: vm.disks },
      options,
    );
    if ('reason' in selection) throw new AgentError('refused', selection.reason);
    await checkRestore(vm, backup, selection, options.signal, report);
    await writeDisks(vm, backup, selection, options.signal, report);
    return { backup: manifest, disks: namesOf(selection.restored), kept: namesOf(selection.kept) };
  } finally {
    await backup.close();
  }
}

/** Changes nothing. @throws AgentError refused */
async function checkRestore(
  vm: ConfiguredVm,
  backup: StoredBackup,
  { restored: disks, kept }: Selection<NamedDisk>,
  signal: AbortSignal,
  report: Reporter,
): Promise<void> {
  const { manifest, xml } = backup;
  const checkTargets = async () => {
    await requireOwnDisks({ ...vm, resource: vm.paths.resource }, vm.vm);
    for (const disk of disks) {
      const { bytes } = backup.image(disk.name);
      await checkStorage(disk, bytes, manifest.disks.find(({ name }) => name === disk.name)?.mount);
      await checkTarget(disk, bytes);
    }
  };
  // The verification can take hours, so the quick checks run before and after it.
  const { absent } = await awaitClaim(vm, kept, signal);
  if (disks.some(({ is_replicated }) => is_replicated))
    for (const peer of absent)
      report.warn(
        `${peer} is offline and keeps its disks until you run kemari invalidate ${vm.paths.resource} there`,
      );
  await checkTargets();
  if (xml?.equals(await readXmlForBackup(vm.values.config)) === false)
    report.warn(`${vm.values.config} differs from ${DOMAIN_FILE} in the backup and stays unchanged`);
  await backup.verify(namesOf(disks), signal, report);
  await checkTargets();
}

async function writeDisks(
  vm: ConfiguredVm,
  backup: StoredBackup,
  { restored: disks, kept }: Selection<NamedDisk>,
  signal: AbortSignal,
  report: Reporter,
): Promise<void> {
  const { paths } = vm;
  const claim = await awaitClaim(vm, kept, signal);
  if (signal.aborted) throw new AgentError('refused', 'cancelled');
  const isRepeated = isRestoreIncomplete(paths);
  await markRestoreIncomplete(paths, claim.generation, namesOf(kept));
  // A start that began before the marker existed has not seen it.
  if (await isActiveHere(vm)) {
    if (!isRepeated) await clearRestoreMarker(paths);
    throw new AgentError('refused', `${paths.resource} was started meanwhile: stop it and try again`);
  }
  try {
    await claim.begin();
    await awaitMergesEnded(paths.resource);
    const targets = [];
    for (const disk of disks) {
      const image = backup.image(disk.name);
      targets.push({ ...disk, image, is_new: await createMissingImage(disk, image.bytes) });
    }
    // If a restore on another node supersedes this one, a resync must replace the half-restored data.
    const replicated = disks.filter(({ is_replicated }) => is_replicated);
    await permitOverwrite(paths, engineOf(vm), replicated);
    await writeImages(targets, signal, (done, total) => {
      report.progress('Restoring', done, total);
    });
    // Below the point of another copy, the restored disk would look like a rollback.
    const points = await syncPointsAttribute.query(paths.resource);
    for (const { name, source } of replicated) {
      const label = await labelOf(engineOf(vm), source);
      await markRestored(paths, engineOf(vm), { name, label, above: highestPoint(points, name) });
      await revokePermit(paths, name);
    }
    await claim.complete();
    await clearRestoreMarker(paths);
  } catch (error) {
    const message = `restore failed, and ${paths.resource} cannot start until you repeat it on ${vm.node}: ${messageOf(error)}`;
    throw new AgentError('refused', message, { cause: error });
  }
  await publishState(vm);
}

/** The steps that bar the other nodes from booting the VM. */
interface Claim {
  readonly generation: number;
  /** The fenced peers. */
  readonly absent: readonly string[];
  begin(): Promise<void>;
  complete(): Promise<void>;
}

/** A node that repeats a failed start clears its history at any time, so the operator cannot avoid the probe that follows. */
async function awaitClaim(vm: ConfiguredVm, kept: readonly NamedDisk[], signal: AbortSignal): Promise<Claim> {
  const deadline = monotonic() + limits.restore_probe_wait_ms;
  for (;;) {
    const claim = await planClaim(vm, kept);
    if (!('reason' in claim)) return claim;
    if (signal.aborted || monotonic() >= deadline) throw new AgentError('refused', claim.reason);
    await sleep(limits.restore_probe_poll_ms);
  }
}

/** Checks that the VM is stopped everywhere, and that `kept` loses no writes. Changes nothing. @returns the claim, or the reason to wait */
async function planClaim(
  vm: ConfiguredVm,
  kept: readonly NamedDisk[],
): Promise<Claim | { readonly reason: string }> {
  const { paths, node } = vm;
  const { resource } = paths;
  await requireNoRunningRestore(paths);
  const store = new DurableStore(paths);
  const peers = await peerStates(vm);
  const cluster = await clusterView(resource, node, limits.cluster_tool_ms, [...peers.keys()]);
  const { nodes, constraint, target } = cluster;
  const isFenced = (peer: string) =>
    cluster.quorate && downReason(cluster, peer, vm.values.allow_unfenced) === 'fenced';
  if (constraint === null || target === undefined)
    throw new AgentError(
      'refused',
      `the fencing constraint of ${resource} is malformed: ${CONSTRAINT_REMEDY}`,
    );
  const generations = [(await store.load())?.generation ?? 0, constraint?.generation ?? 0];
  const decision = decideRestore({
    resource,
    clone: vm.clone,
    me: node,
    is_active_here: await isActiveHere(vm),
    peers,
    roles: new Map([...nodes].map(([name, { role }]) => [name, role])),
    fenced: new Set([...peers.keys()].filter(isFenced)),
    now_ms: wallClock(),
    generations,
  });
  if (decision.kind === 'refuse') throw new AgentError('refused', decision.reason);
  if (decision.kind === 'wait') return decision;
  await checkKeptDisks(vm, kept, peers, constraint);
  const { generation, absent } = decision;
  const unfinished = { owner: node, generation, engine_id: RESTORE_IN_PROGRESS };
  return {
    generation,
    absent,
    async begin() {
      if (absent.length > 0) {
        // The CIB of a returning node could otherwise replace this one, together with the fencing constraint.
        await raiseAdminEpoch(eraOf(generation));
        const known = [...generations, ...[...peers.values()].map((state) => state?.generation ?? 0)];
        const known_eras = knownEras(known, await readForcedBoot(paths));
        await writeForcedBoot(paths, { generation, includes: [], discards: {}, known_eras });
      }
      await store.write({ ...initialState(vm.vm.uuid), generation, owner: node, sync: 'clean' });
      await publishState(vm);
      // Unlike the node state attribute, the constraint also applies while this node is offline.
      if (constraint) await removeConstraint(resource, constraint);
      await placeConstraint(resource, target, unfinished);
    },
    async complete() {
      await removeConstraint(resource, unfinished);
      await placeConstraint(resource, target, { ...unfinished, engine_id: randomUUID() });
    },
  };
}
