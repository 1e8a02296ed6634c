import { existsSync } from 'node:fs';
import { rename } from 'node:fs/promises';
import { mkdirDurably, syncFolderOf } from '../common/durable-file.js';
import { attributeName } from '../common/node-attributes.js';
import type { DiskCheck } from '../actions/offline/check-disks.js';
import { AgentError } from '../common/error.js';
import { limits } from '../common/limits.js';
import { isDevice, storesOf } from '../config/device-store.js';
import { inspectDiskReplicas } from '../config/replicated-disks.js';
import { requireOwnDisks } from '../ownership/find-owner.js';
import { clusterView } from '../pacemaker/dc-query.js';
import { setPrivateAttribute } from '../pacemaker/tools.js';
import { removeConstraint } from '../pacemaker/update-constraint.js';
import { forgetCopy, markInvalidated } from '../state/disk-copies.js';
import { DurableStore, initialState } from '../state/durable-state.js';
import { permitOverwrite, refusedDisks } from '../state/overwrite-permit.js';
import { clearRestoreMarker, isRestoreIncomplete, requireNoRunningRestore } from '../state/restore-marker.js';
import { checkPeerDisks } from './check-peers.js';
import { engineOf, type ConfiguredVm, type NamedDisk } from './configured-vm.js';
import { decideInvalidate, type InvalidateEvidence } from './decide-invalidate.js';
import { inconsistentNodes, isActiveHere, peerStates, publishState, runsGuestHere } from './node-states.js';

export interface Invalidated {
  readonly disks: readonly NamedDisk[];
  /** The node whose copy remains, or null if no node is known to have data. */
  readonly source: string | null;
  /** The resource runs on this node, so the resync starts without another command. */
  readonly is_active: boolean;
}

/**
 * Discards this node's disk replicas and its claim to the newest state. On a running secondary, discards only the disks
 * for which it has refused a resync. Changes only metadata: the data stays until the resync overwrites it.
 * @throws AgentError refused
 */
export async function invalidate(vm: ConfiguredVm, force: boolean): Promise<Invalidated> {
  const { paths, node } = vm;
  const { resource } = paths;
  const disks = vm.disks.filter(({ is_replicated }) => is_replicated);
  if (disks.length === 0)
    throw new AgentError('refused', `${resource} has no replicated disk: see the parameter disk_mode`);
  await requireNoRunningRestore(paths);
  await requireOwnDisks({ ...vm, resource }, vm.vm);
  if (isRestoreIncomplete(paths) && vm.disks.some((disk) => !disk.is_replicated && !disk.read_only))
    throw new AgentError('refused', 'a shared disk may be partly restored: see docs/troubleshooting.md');
  if ((await new DurableStore(paths).load().catch(() => undefined))?.journal !== undefined)
    throw new AgentError(
      'refused',
      `${node} has a failover journal with writes for the shared disks: wait for its merge, and see kemari status ${resource}`,
    );
  const evidence = await gatherEvidence(vm, disks, force);
  const [primary] = [...evidence.peers].find(([, state]) => state?.role === 'primary') ?? [];
  if (evidence.local === 'active' && primary !== undefined) {
    const refused = await refusedDisks(paths, disks);
    await permitOverwrite(paths, engineOf(vm), refused);
    if (refused.length > 0) return { disks: refused, source: primary, is_active: true };
  }
  const { constraint } = await clusterView(resource, node, limits.cluster_tool_ms);
  let source = sourceOf(evidence);
  if (primary === undefined && source !== null) source = await confirmSource(vm, evidence);

  // The bitmaps precede state.json, so that an interruption cannot leave a bootable copy of unknown age.
  await mkdirDurably(paths.state_dir, 0o700);
  if (source !== null) await permitOverwrite(paths, engineOf(vm), disks);
  for (const { name } of disks)
    // Without a source, the blank disks must stay bootable for a new installation.
    await (source === null ? forgetCopy(paths, name) : markInvalidated(paths, engineOf(vm), name));
  await setStoresAside(vm, disks);
  await new DurableStore(paths).write({ ...initialState(vm.vm.uuid), owner: source });
  await clearRestoreMarker(paths);
  if (await isActiveHere(vm))
    throw new AgentError('refused', `${resource} was started meanwhile: stop it on ${node} and try again`);
  await publishState(vm);
  if (constraint?.owner === node) await removeConstraint(resource, constraint);
  return { disks, source, is_active: false };
}

async function gatherEvidence(
  vm: ConfiguredVm,
  disks: readonly NamedDisk[],
  force: boolean,
): Promise<InvalidateEvidence> {
  return {
    resource: vm.paths.resource,
    clone: vm.clone,
    me: vm.node,
    is_blank: (await inspectDiskReplicas(vm.vm, new Set(disks.map(({ name }) => name)))) === 'blank',
    peers: await peerStates(vm),
    inconsistent: await inconsistentNodes(vm),
    local: (await runsGuestHere(vm)) ? 'primary' : (await isActiveHere(vm)) ? 'active' : 'stopped',
    force,
  };
}

/** @throws AgentError refused */
function sourceOf(evidence: InvalidateEvidence): string | null {
  const decision = decideInvalidate(evidence);
  if (decision.kind === 'refuse') throw new AgentError('refused', decision.reason);
  return decision.source ?? null;
}

/** Finds a node whose disks still have data, although it does not run the guest. @throws AgentError refused */
async function confirmSource(vm: ConfiguredVm, evidence: InvalidateEvidence): Promise<string | null> {
  const { resource } = vm.paths;
  // If the operator runs the command on both nodes at once, at least one of them sees the other's attribute.
  await setPrivateAttribute(attributeName('inconsistency', resource), vm.node, 'true');
  try {
    const checks = new Map<string, DiskCheck | undefined>();
    for (;;) {
      const source = sourceOf({ ...evidence, inconsistent: await inconsistentNodes(vm), checks });
      // A running engine has checked its disks at its start.
      if (source === null || checks.has(source) || evidence.peers.get(source)?.role !== 'stopped')
        return source;
      checks.set(source, await checkPeerDisks(resource, source));
    }
  } catch (error) {
    await publishState(vm);
    throw error;
  }
}

/** A better device store on this node would keep the other node from booting. The next start creates a new file. */
async function setStoresAside({ vm }: ConfiguredVm, discarded: readonly NamedDisk[]): Promise<void> {
  for (const store of storesOf(vm)) {
    const isReplaceable = !isDevice(store.path) && (store.name === 'tpm' || store.template !== undefined);
    if (isReplaceable && discarded.some(({ name }) => name === store.name) && existsSync(store.path)) {
      await rename(store.path, `${store.path}.invalidated`);
      await syncFolderOf(store.path);
    }
  }
}
