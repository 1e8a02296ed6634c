import { setTimeout as sleep } from 'node:timers/promises';
import { attributeName } from '../../common/node-attributes.js';
import { monotonic } from '../../common/clock.js';
import { readParameters } from '../../pacemaker/parameters.js';
import {
  deleteAttribute,
  deletePrivateAttribute,
  queryAttributes,
  setAttribute,
  setPrivateAttribute,
} from '../../pacemaker/tools.js';
import { bounded } from '../../common/bounded.js';
import { limits } from '../../common/limits.js';
import { enginePath, type Environment, type ResourcePaths } from '../../common/paths.js';
import { PLACEMENT_SCORE } from '../../common/placement-score.js';
import type { StoreSummaries } from '../../common/store-summary.js';
import {
  replicatedDisks,
  inspectDiskReplicas,
  type DiskReplicaState,
} from '../../config/replicated-disks.js';
import { locateStores } from '../../config/device-store.js';
import { summarizeStore } from '../../config/store-file.js';
import { readVm } from '../../config/read-config.js';
import { publishStoredClaim } from '../../ownership/claim.js';
import { syncPointsAttribute } from '../../supervisor/boot/attributes.js';
import { BANNED } from '../../supervisor/model/score-attribute.js';
import { decideScore } from '../../fencing/promotion/score.js';
import { formatNodeState, parseNodeState, type NodeState } from '../../state/attribute.js';
import { hasInconsistentDisk, readCopies } from '../../state/disk-copies.js';
import { isRestoreIncomplete } from '../../state/restore-marker.js';
import { initialState, type DurableState } from '../../state/durable-state.js';
import { isNew } from '../../state/durable-transition.js';
import { isForced, readForcedBoot } from '../../state/forced-boot.js';
import { readVotingNodes, withoutVotingNodes } from '../../state/voting-nodes.js';
import { syncPointsOf } from '../../state/sync-points.js';
import { findOrphans } from '../orphans.js';
import { wasStarted } from '../context.js';
import { nodeOf } from '../node.js';
import { ensureJournalProcess } from './journal-process.js';
import { publishDisks } from './publish-disks.js';
import { readState } from './state-process.js';
import { nodesOf } from '../../config/sync-addresses.js';

/**
 * Publishes the persistent state of a stopped resource, so that other nodes do not boot an older generation. Never
 * throws, because it must not fail a probe or a stop.
 */
export async function publishStoppedState(
  paths: ResourcePaths,
  env: Environment,
  when: 'probe' | 'stop',
  deadline: number,
): Promise<void> {
  const left = Math.max(deadline - monotonic(), 1);
  try {
    await bounded('publishing the node state', publish(paths, env, when, left), left);
  } catch {
    // This is safe: without the attribute, other nodes wait for this node before a cold boot.
  }
}

async function publish(
  paths: ResourcePaths,
  env: Environment,
  when: 'probe' | 'stop',
  leftMs: number,
): Promise<void> {
  const node = await nodeOf(env);
  const diskMs = Math.min(limits.disk_stuck_ms, leftMs / 2);
  const durable = await readState(paths.resource, env, diskMs).catch(() => null);
  const isStopped = async () => !wasStarted(paths) && (await findOrphans(paths)).length === 0;
  if (!(await isStopped())) return;
  // Withdraw the attribute if state.json is unreadable.
  if (durable === null) {
    await deletePrivateAttribute(attributeName('node_state', paths.resource), node);
    return;
  }
  if (when === 'probe') await publishStoredClaim(paths, node);
  // If the configuration or the disks are unavailable, assume that disk replicas hold data.
  const known = durable ?? initialState('', await copiesHere(env).catch(() => 'written' as const));
  // The node state matters more, and the next probe tries again.
  await ensureJournalProcess(paths, env, node, known).catch(() => undefined);
  // After a guest has run, a stop must not touch its storage, which may hang.
  const stores = when === 'probe' || isNew(known) ? await storesHere(env).catch(() => ({})) : {};
  // Copies that cannot be examined count as inconsistent. The limit leaves time for the node state.
  const toolMs = Math.min(limits.host_probe_ms, leftMs / 3);
  const copies = await readCopies(paths, enginePath(env), toolMs).catch(() => undefined);
  // A cold boot follows a probe, and a peer must not take this node for one without points.
  if (!copies && when === 'probe') {
    await deletePrivateAttribute(attributeName('node_state', paths.resource), node);
    return;
  }
  // A peer takes a node state without a candidate as a node without data.
  if (when === 'probe') await publishDisks(paths, env, node, known, copies ?? []);
  // This precedes the node state, so that `kemari invalidate` never sees the state without it.
  if (isRestoreIncomplete(paths) || !copies || hasInconsistentDisk(copies))
    await setPrivateAttribute(attributeName('inconsistency', paths.resource), node, 'true');
  else await deletePrivateAttribute(attributeName('inconsistency', paths.resource), node);
  // So does this, because a peer takes a node state without points as a node that has none.
  await syncPointsAttribute.publish(paths.resource, node, syncPointsOf(copies ?? []));
  await setPrivateAttribute(
    attributeName('node_state', paths.resource),
    node,
    formatNodeState(known, 'stopped', false, stores),
  );
  // Do not delay or disturb a possible failover. After a clean shutdown, none is in progress.
  const affectsPlacement = !isNew(known) && (when === 'probe' || known.sync === 'clean');
  // An invalid parameter or sync address must not prevent the ban below.
  const isNeeded = affectsPlacement
    ? await needsInstanceHere(paths, env, node, known).catch(() => undefined)
    : undefined;
  // Pacemaker plans a start and a promotion together, so the ban must exist before the next start.
  const isBanned = isNeeded !== true && (await runsElsewhere(paths.resource));
  if (!(await isStopped())) return;
  const score = attributeName('score', paths.resource);
  if (isNeeded === true) await setAttribute(score, node, String(PLACEMENT_SCORE));
  else if (isBanned) await setAttribute(score, node, BANNED);
  else if (isNeeded === false) await deleteAttribute(score, node);
}

/** @returns undefined with two nodes, which both run an instance anyway */
async function needsInstanceHere(
  paths: ResourcePaths,
  env: Environment,
  me: string,
  durable: DurableState,
): Promise<boolean | undefined> {
  const parameters = readParameters(env);
  const peers = (await nodesOf(parameters)).filter((name) => name !== me);
  if (peers.length < 2) return undefined;
  return await isWantedHere(paths, me, durable, peers, parameters.boot_elsewhere);
}

async function runsElsewhere(resource: string): Promise<boolean> {
  const values = await queryAttributes(attributeName('node_state', resource));
  return [...values.values()].some((value) => parseNodeState(value)?.role === 'primary');
}

/** @throws AgentError if the domain XML or a file that it names is missing */
async function copiesHere(env: Environment): Promise<DiskReplicaState> {
  const values = readParameters(env);
  const modes = typeof values.disk_mode === 'string' ? [values.disk_mode] : [...values.disk_mode.values()];
  if (!modes.includes('replicated')) return 'none';
  const vm = await readVm(values.config, { qemu_commandline: values.allow_qemu_commandline });
  return await inspectDiskReplicas(vm, replicatedDisks(vm, values));
}

async function storesHere(env: Environment): Promise<StoreSummaries> {
  const values = readParameters(env);
  const vm = await readVm(values.config, { qemu_commandline: values.allow_qemu_commandline });
  const replicated = (await locateStores(vm, values)).filter(({ mode }) => mode === 'replicated');
  const entries = replicated.map(async (store) => [store.name, await summarizeStore(store)] as const);
  return Object.fromEntries(await Promise.all(entries));
}

/**
 * Whether an instance must run on this node, to boot the guest or to restore the replica that the primary waits for.
 * With more nodes than instances, a promotion score makes Pacemaker choose this node. Waits briefly for the peers'
 * attributes, because all nodes are probed or stopped at about the same time.
 */
async function isWantedHere(
  paths: ResourcePaths,
  me: string,
  durable: DurableState,
  peers: readonly string[],
  boot_elsewhere: boolean,
): Promise<boolean> {
  const engine = { role: 'secondary', state: 'empty' } as const;
  const is_forced = isForced(await readForcedBoot(paths), durable);
  const boot = { is_forced, is_uncompared: false, rivals: [], inconsistent: new Set<string>() };
  const deadline = monotonic() + limits.peer_states_ms;
  for (;;) {
    const values = await queryAttributes(attributeName('node_state', paths.resource));
    const states = new Map(peers.map((peer) => [peer, parseNodeState(values.get(peer))]));
    const peer_disks = withoutVotingNodes(states, await readVotingNodes(paths), me, durable);
    const runs = [...peer_disks].find(([, disk]) => disk?.role === 'primary');
    if (runs) return isAwaited(me, durable, runs);
    const evidence = { me, engine, durable, peer_disks, state_writable: true, boot_elsewhere, boot };
    if ((decideScore(evidence) ?? 0) >= PLACEMENT_SCORE) return true;
    if (![...peer_disks.values()].includes(undefined) || monotonic() >= deadline) return false;
    await sleep(limits.shutdown_poll_ms);
  }
}

/** Whether the primary had its replica on this node. It contacts no other node until that replica is resolved. */
function isAwaited(
  me: string,
  durable: DurableState,
  [node, disk]: [string, NodeState | undefined],
): boolean {
  return (
    durable.sync === 'protected' &&
    durable.owner === node &&
    node !== me &&
    disk?.generation === durable.generation
  );
}
