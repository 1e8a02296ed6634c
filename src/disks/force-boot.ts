import { randomUUID } from 'node:crypto';
import { rm } from 'node:fs/promises';
import { wallClock } from '../common/clock.js';
import { eraOf } from '../common/era.js';
import { AgentError } from '../common/error.js';
import { limits } from '../common/limits.js';
import { isStoreName } from '../common/store-summary.js';
import { inspectDiskReplicas } from '../config/replicated-disks.js';
import { decideCopies } from '../fencing/promotion/decide-copies.js';
import { raiseAdminEpoch } from '../pacemaker/admin-epoch.js';
import type { ClusterView } from '../pacemaker/cluster-view.js';
import { nodesWithoutAgent } from '../pacemaker/missing-agent.js';
import { clusterView } from '../pacemaker/dc-query.js';
import { placeConstraint, removeConstraint } from '../pacemaker/update-constraint.js';
import { findReplacedDisk, hasInconsistentDisk, readCopies } from '../state/disk-copies.js';
import { DurableStore, initialState, type DurableState } from '../state/durable-state.js';
import { readForcedBoot, writeForcedBoot } from '../state/forced-boot.js';
import { isRestoreIncomplete } from '../state/restore-marker.js';
import { candidateAttribute, syncPointsAttribute } from '../supervisor/boot/attributes.js';
import { decideForceBoot, type ForceEvidence } from '../supervisor/boot/decide-force-boot.js';
import { askSupervisor, supervisorStatus } from '../supervisor/client/client.js';
import { journalAttribute } from '../supervisor/journal/attributes.js';
import { engineOf, type ConfiguredVm } from './configured-vm.js';
import { inconsistentNodes, isActiveHere, peerStates, publishedStores, publishState } from './node-states.js';

export interface Forced {
  readonly generation: number;
  readonly absent: readonly string[];
  readonly losses: readonly string[];
}

/**
 * Makes this node's disks the newest ones, so that Pacemaker boots the guest here. Writes to no disk of the guest.
 * @param discardReplica empties the local instance once nothing else forbids the boot
 * @throws AgentError refused
 */
export async function forceBoot(
  vm: ConfiguredVm,
  isDryRun: boolean,
  discardReplica?: () => Promise<void>,
): Promise<Forced> {
  const evidence: ForceEvidence = {
    ...(await collectEvidence(vm)),
    ...(discardReplica && { local: 'empty' }),
  };
  const decision = decideForceBoot(evidence);
  if (decision.kind === 'refuse') throw new AgentError('refused', decision.reason);
  const { record, absent, losses } = decision;
  const { generation } = record;
  if (!isDryRun) {
    await discardReplica?.();
    if (decision.discards_journal) await rm(vm.paths.journal, { force: true });
    // The CIB of a returning node could otherwise replace this one, together with the fencing constraint.
    if (absent.length > 0) await raiseAdminEpoch(eraOf(generation));
    await writeForcedBoot(vm.paths, record);
    if (evidence.local === 'stopped') await adoptWhileStopped(vm, evidence.durable, generation);
    else await adoptInSupervisor(vm);
    await claim(vm, evidence.cluster, generation);
  }
  return { generation, absent, losses };
}

async function collectEvidence(vm: ConfiguredVm): Promise<ForceEvidence> {
  const { paths, node: me, values } = vm;
  const { resource } = paths;
  const writable = vm.disks.filter(({ read_only, name }) => !read_only && !isStoreName(name));
  const replicated = new Set(writable.filter((disk) => disk.is_replicated).map(({ name }) => name));
  const stored = await new DurableStore(paths).load();
  const peer_disks = await peerStates(vm);
  const has_shared = replicated.size < writable.length;
  const hasJournal =
    stored?.journal !== undefined ||
    (has_shared && (values.failover_journal_mib > 0 || (await journalAttribute.query(resource)).size > 0));
  const cluster = await clusterView(resource, me, limits.cluster_tool_ms, [...peer_disks.keys()]);
  const durable = stored ?? initialState(vm.vm.uuid, await inspectDiskReplicas(vm.vm, replicated));
  const points = await syncPointsAttribute.query(resource);
  const copies = await readCopies(paths, engineOf(vm));
  const { is_behind } = decideCopies({ resource, clone: vm.clone, me, durable, peer_disks, points });
  return {
    resource,
    me,
    durable,
    peer_disks,
    ...(await publishedStores(vm)),
    candidates: await candidateAttribute.query(resource),
    local: await localInstance(vm),
    is_inconsistent:
      isRestoreIncomplete(paths) || hasInconsistentDisk(copies) || (await inconsistentNodes(vm)).has(me),
    is_replaced: findReplacedDisk(copies) !== undefined,
    is_behind: is_behind || copies.some(({ is_rolled_back }) => is_rolled_back),
    has_replicated: replicated.size > 0,
    has_shared,
    journal_path: hasJournal ? paths.journal : undefined,
    is_flush_strict: values.flush === 'strict',
    allow_unfenced: values.allow_unfenced,
    cluster,
    without_agent: await nodesWithoutAgent(resource, cluster, [...peer_disks.keys()]),
    earlier: await readForcedBoot(paths),
    now_ms: wallClock(),
  };
}

async function localInstance(vm: ConfiguredVm): Promise<ForceEvidence['local']> {
  if (!(await isActiveHere(vm))) return 'stopped';
  const status = await supervisorStatus(vm.paths.supervisor_socket, limits.status_ms).catch(() => undefined);
  return status?.details.engine?.state === 'empty' ? 'empty' : 'other';
}

async function adoptWhileStopped(vm: ConfiguredVm, durable: DurableState, generation: number): Promise<void> {
  await new DurableStore(vm.paths).write({ ...durable, generation, owner: vm.node, sync: 'clean' });
  if (await isActiveHere(vm))
    throw new AgentError('refused', `${vm.paths.resource} was started meanwhile: repeat kemari force-boot`);
  await publishState(vm);
}

/** A running supervisor owns state.json. */
async function adoptInSupervisor({ paths }: ConfiguredVm): Promise<void> {
  await askSupervisor(paths.supervisor_socket, { command: 'force-boot' }, limits.action_ms);
}

/** Replaces the fencing constraint. Unlike the node state attribute, it also applies while this node is offline. */
async function claim(
  vm: ConfiguredVm,
  { constraint, target }: ClusterView,
  generation: number,
): Promise<void> {
  const { resource } = vm.paths;
  if (target === undefined) return;
  try {
    if (constraint) await removeConstraint(resource, constraint);
    await placeConstraint(resource, target, { owner: vm.node, generation, engine_id: randomUUID() });
  } catch (error) {
    // The promotion may already have placed its own constraint.
    const { constraint: found } = await clusterView(resource, vm.node, limits.cluster_tool_ms);
    if (found?.owner !== vm.node || found.generation < generation) throw error;
  }
}
