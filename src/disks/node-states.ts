// Reads and publishes the nodes' persistent states for the disk commands.
import { attributeName } from '../common/node-attributes.js';
import { findBackground } from '../actions/background-record.js';
import { wasStarted } from '../actions/context.js';
import { publishStoppedState } from '../actions/offline/publish-state.js';
import { findOrphans } from '../actions/orphans.js';
import { monotonic } from '../common/clock.js';
import { AgentError } from '../common/error.js';
import { limits } from '../common/limits.js';
import type { StoreSummaries } from '../common/store-summary.js';
import { nodesOf } from '../config/sync-addresses.js';
import { queryAttributes } from '../pacemaker/tools.js';
import { readVotingNodes, withoutVotingNodes } from '../state/voting-nodes.js';
import { parseNodeState, type NodeStates } from '../state/attribute.js';
import { DurableStore } from '../state/durable-state.js';
import type { ConfiguredVm } from './configured-vm.js';

/** The published state of each other node that has a sync address. */
export async function peerStates({ paths, node, values }: ConfiguredVm): Promise<NodeStates> {
  const peers = (await nodesOf(values)).filter((name) => name !== node);
  const published = await queryAttributes(attributeName('node_state', paths.resource));
  const states = new Map(peers.map((peer) => [peer, parseNodeState(published.get(peer))]));
  // `kemari invalidate` must work with a damaged state.json. The other commands report the damage themselves.
  const durable = await new DurableStore(paths).load().catch(() => undefined);
  return withoutVotingNodes(states, await readVotingNodes(paths), node, durable);
}

/** The summaries of this node's device stores, as the other nodes see them. */
export async function publishedStores({ paths, node }: ConfiguredVm): Promise<StoreSummaries> {
  const published = await queryAttributes(attributeName('node_state', paths.resource));
  const { nvram, tpm } = parseNodeState(published.get(node)) ?? {};
  return { nvram, tpm };
}

/** The nodes that have an inconsistent disk replica. */
export async function inconsistentNodes({ paths }: ConfiguredVm): Promise<ReadonlySet<string>> {
  return new Set((await queryAttributes(attributeName('inconsistency', paths.resource))).keys());
}

/** Whether any process of the resource may run on this node. */
export async function isActiveHere({ paths }: Pick<ConfiguredVm, 'paths'>): Promise<boolean> {
  if ((await findBackground(paths.deferred_start)).length > 0) return true;
  return wasStarted(paths) || (await findOrphans(paths)).length > 0 || wasStarted(paths);
}

export async function runsGuestHere({ paths }: Pick<ConfiguredVm, 'paths'>): Promise<boolean> {
  return wasStarted(paths) && (await new DurableStore(paths).load())?.role === 'primary';
}

/** @throws AgentError refused, with the node that runs the guest */
export async function requirePrimary(vm: ConfiguredVm): Promise<void> {
  if (await runsGuestHere(vm)) return;
  const [primary] = [...(await peerStates(vm))].find(([, state]) => state?.role === 'primary') ?? [];
  const remedy = primary === undefined ? 'see kemari status' : `run this command on ${primary}`;
  throw new AgentError('refused', `the guest of ${vm.paths.resource} does not run on ${vm.node}: ${remedy}`);
}

/** Tells the other nodes of a change to state.json. */
export async function publishState({ paths, env }: ConfiguredVm): Promise<void> {
  await publishStoppedState(paths, env, 'probe', monotonic() + limits.action_ms);
}
