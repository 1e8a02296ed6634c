// Queries that need an answer from another node. `cibadmin --node` is deprecated since Pacemaker 3.0.2, so each query
// has a second form for versions without that option.
import { setTimeout as sleep } from 'node:timers/promises';
import { wallClock } from '../common/clock.js';
import { AgentError } from '../common/error.js';
import { limits } from '../common/limits.js';
import { descendants } from '../common/xml.js';
import { excerptOptions, nestExcerpt } from './cib-excerpt.js';
import { parseCib } from './cib.js';
import { awaitsFencing, confirmFenced, viewCluster, type ClusterView } from './cluster-view.js';
import { fencedNodes } from './fencing-history.js';
import { GrowingTimeout } from './growing-timeout.js';
import { ToolUsageError, fencingHistory, lookUpDc, nodeQuery, tool } from './tools.js';

const timeouts = { local: new GrowingTimeout(), dc: new GrowingTimeout(), fencer: new GrowingTimeout() };

/**
 * Reads the state of a resource as the DC sees it, because the local copy of the CIB may be stale.
 * @param dc_ms the shortest timeout for a remote DC, which may have just failed
 * @param peers the nodes expected in the CIB
 * @param max_ms the limit to which each timeout grows while the cluster is slow
 * @throws AgentError if the local cluster or the DC does not answer
 */
export async function clusterView(
  resource: string,
  me: string,
  dc_ms: number,
  peers: readonly string[] = [],
  max_ms: number = limits.cluster_tool_ms,
): Promise<ClusterView> {
  const local = { min_ms: limits.cluster_tool_ms, max_ms };
  const own = await timeouts.local.run(local, (timeout) => localView(resource, timeout));
  const { dc = me } = own;
  const view =
    dc === me
      ? own
      : await timeouts.dc.run({ min_ms: dc_ms, max_ms }, (timeout) => viewOfDc(resource, me, dc, timeout));
  const isInDoubt =
    [...view.nodes.values()].some(({ membership }) => membership === 'unconfirmed') ||
    peers.some((peer) => (view.nodes.get(peer)?.role ?? 'unknown') === 'unknown');
  if (!isInDoubt) return view;
  const history = await timeouts.fencer.run(local, fencingHistory).catch(() => undefined);
  if (!history) return confirmFenced(view, new Map());
  return confirmFenced(view, fencedNodes(history), fencedNodes(history, wallClock()));
}

/** Reads the local copy of the CIB, so the answer proves nothing. True if the query fails. */
export function mayHaveConstraint(resource: string): Promise<boolean> {
  // The promotion that may follow takes its timeout from the duration of this query.
  const range = { min_ms: limits.cluster_tool_ms, max_ms: limits.cluster_tool_ms };
  return timeouts.local
    .run(range, (timeout) => queryView(resource, [], timeout))
    .then(
      ({ constraint }) => constraint !== undefined,
      () => true,
    );
}

/**
 * Reads the local copy of the CIB with a query that all VMs of the node share.
 * @throws AgentError if the cluster does not answer
 */
export async function isAwaitingFencing(node: string): Promise<boolean> {
  const args = ['--query', '--no-children', '--xpath', '/cib | /cib/status/node_state'];
  return descendants(parseCib(await nodeQuery('cibadmin', args)), 'node_state').some(
    (state) => state.attributes.get('uname') === node && awaitsFencing(state),
  );
}

/**
 * Queries another node directly, because the local membership may be stale. The timeout is fixed: a late answer does not
 * show that the node is still alive.
 * @throws AgentError unavailable: the node does not answer
 */
export async function checkNodeResponds(node: string): Promise<void> {
  try {
    await tool('cibadmin', ['--query', '--scope', 'crm_config', '--node', node]);
  } catch (error) {
    if (!(error instanceof ToolUsageError)) throw error;
    await pingController(node, limits.cluster_tool_ms);
  }
}

async function queryView(
  resource: string,
  of: readonly string[],
  timeout_ms: number,
  cancel?: AbortSignal,
): Promise<ClusterView> {
  const args = ['--query', ...of, ...excerptOptions(resource)];
  const answer = await tool('cibadmin', args, limits.cib_bytes, timeout_ms, cancel);
  return viewCluster(nestExcerpt(parseCib(answer)), resource);
}

/**
 * When two partitions merge, the last update of the losing DC can overwrite the winner's name in the CIB. That name stays
 * wrong until the next node joins, even if its node fails. The controllers are therefore asked if that node is not online.
 */
async function localView(resource: string, timeout_ms: number, cancel?: AbortSignal): Promise<ClusterView> {
  const view = await queryView(resource, [], timeout_ms, cancel);
  if (view.dc === undefined || view.nodes.get(view.dc)?.membership === 'online') return view;
  return { ...view, dc: (await lookUpDc()) ?? view.dc };
}

/** A failed DC never answers, so a long wait ends as soon as the local CIB names another DC. */
async function viewOfDc(resource: string, me: string, dc: string, dc_ms: number): Promise<ClusterView> {
  const end = new AbortController();
  const query = queryView(resource, ['--node', dc], dc_ms, end.signal).catch((error: unknown) => {
    if (!(error instanceof ToolUsageError)) throw error;
    return synchronizedView(resource, me, dc, dc_ms, end.signal);
  });
  try {
    return await Promise.race([query, failWhenReplaced(resource, dc, end.signal)]);
  } finally {
    end.abort();
  }
}

async function failWhenReplaced(resource: string, dc: string, signal: AbortSignal): Promise<never> {
  for (;;) {
    await sleep(limits.dc_check_ms, undefined, { signal });
    const own = await localView(resource, limits.cluster_tool_max_ms, signal).catch(() => undefined);
    if (own && own.dc !== dc) throw new AgentError('unavailable', `${dc} is no longer the DC: try again`);
  }
}

/**
 * Reads the local CIB once it has every update that the DC had. All nodes apply updates in the order in which Corosync
 * delivers them, so an empty update returns only after the earlier ones. A joining node lacks the DC's initial copy.
 */
async function synchronizedView(
  resource: string,
  me: string,
  dc: string,
  dc_ms: number,
  cancel: AbortSignal,
): Promise<ClusterView> {
  await pingController(dc, dc_ms, cancel);
  await tool('cibadmin', ['--modify', '--xml-text', '<configuration/>'], limits.cib_bytes, dc_ms, cancel);
  const view = await localView(resource, Math.max(dc_ms, limits.cluster_tool_ms), cancel);
  if (view.dc === dc && view.nodes.get(me)?.membership === 'online') return view;
  throw new AgentError('unavailable', `${me} has not joined the DC ${dc}: check crm_mon`);
}

async function pingController(node: string, timeout_ms: number, cancel?: AbortSignal): Promise<void> {
  await tool('crmadmin', ['--status', node], limits.record_bytes, timeout_ms, cancel);
}
