import { existsSync } from 'node:fs';
import { mkdir, rename, rm } from 'node:fs/promises';
import { writeDurably } from '../common/durable-file.js';
import { AgentError } from '../common/error.js';
import { limits } from '../common/limits.js';
import { isDevice } from '../config/nvram.js';
import { NVRAM_NAME, inspectDiskReplicas } from '../config/replicated-disks.js';
import { clusterView } from '../pacemaker/dc-query.js';
import { removeConstraint } from '../pacemaker/update-constraint.js';
import { INVALIDATED, bitmapPath } from '../state/bitmap-file.js';
import { DurableStore, initialState } from '../state/durable-state.js';
import { clearRestoreMarker, isRestoreIncomplete } from '../state/restore-marker.js';
import type { ConfiguredVm } from './configured-vm.js';
import { decideInvalidate } from './decide-invalidate.js';
import { inconsistentNodes, isActiveHere, peerStates, publishState, runsGuestHere } from './node-states.js';

export interface Invalidated {
  readonly disks: readonly string[];
  /** The node whose copy remains, or null if no node is known to have data. */
  readonly source: string | null;
}

/**
 * Discards this node's disk replicas and its claim to the newest state. Changes only metadata: the data stays until the
 * resync overwrites it.
 * @throws AgentError refused
 */
export async function invalidate(vm: ConfiguredVm, force: boolean): Promise<Invalidated> {
  const { paths, node } = vm;
  const { resource } = paths;
  const disks = vm.disks.filter(({ is_replicated }) => is_replicated).map(({ name }) => name);
  if (disks.length === 0)
    throw new AgentError('refused', `${resource} has no replicated disk: see the parameter disk_mode`);
  if (isRestoreIncomplete(paths) && vm.disks.some((disk) => !disk.is_replicated && !disk.read_only))
    throw new AgentError('refused', 'a shared disk is partly restored: complete kemari restore on this node');
  const is_blank = (await inspectDiskReplicas(vm.vm, new Set(disks))) === 'blank';
  const { constraint } = await clusterView(resource, node, limits.cluster_tool_ms);
  const peers = await peerStates(vm);
  const inconsistent = await inconsistentNodes(vm);
  const local = (await runsGuestHere(vm)) ? 'primary' : (await isActiveHere(vm)) ? 'active' : 'stopped';
  const decision = decideInvalidate({ resource, me: node, local, is_blank, peers, inconsistent, force });
  if (decision.kind === 'refuse') throw new AgentError('refused', decision.reason);
  const { source = null } = decision;

  // The bitmaps come first, so that an interruption cannot leave a bootable copy of unknown age.
  await mkdir(paths.state_dir, { recursive: true, mode: 0o700 });
  for (const name of disks) {
    const marks = bitmapPath(paths, name);
    // Without a source, the blank disks must stay bootable for a new installation.
    await (source === null ? rm(marks, { force: true }) : writeDurably(marks, INVALIDATED, 0o600));
  }
  if (disks.includes(NVRAM_NAME)) await setNvramAside(vm);
  await new DurableStore(paths).write({ ...initialState(vm.vm.uuid), owner: source });
  await clearRestoreMarker(paths);
  if (await isActiveHere(vm))
    throw new AgentError('refused', `${resource} was started meanwhile: stop it on ${node} and try again`);
  await publishState(vm);
  if (constraint?.owner === node) await removeConstraint(resource, constraint);
  return { disks, source };
}

/** Better UEFI variables on this node would keep the other node from booting. The next start uses the template. */
async function setNvramAside({ vm: { nvram } }: ConfiguredVm): Promise<void> {
  if (nvram?.template === undefined || isDevice(nvram.path) || !existsSync(nvram.path)) return;
  await rename(nvram.path, `${nvram.path}.invalidated`);
}
