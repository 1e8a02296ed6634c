// Queries that need an answer from another node. `cibadmin --node` is deprecated since Pacemaker 3.0.2, so each query
// has a second form for versions without that option.
import { AgentError } from '../common/error.js';
import { limits } from '../common/limits.js';
import { parseCib } from './cib.js';
import { confirmFenced, viewCluster, type ClusterView } from './cluster-view.js';
import { fencedNodes } from './fencing-history.js';
import { ToolUsageError, fencingHistory, tool } from './tools.js';

/**
 * Reads the state of a resource as the DC sees it, because the local copy of the CIB may be stale.
 * @param dc_ms the timeout for a remote DC, which may have just failed
 * @param peers the nodes expected in the CIB
 * @throws AgentError if the local cluster or the DC does not answer
 */
export async function clusterView(
  resource: string,
  me: string,
  dc_ms: number,
  peers: readonly string[] = [],
): Promise<ClusterView> {
  const own = await queryView(resource, []);
  const view = own.dc === undefined || own.dc === me ? own : await viewOfDc(resource, me, own.dc, dc_ms);
  const isInDoubt =
    [...view.nodes.values()].some(({ membership }) => membership === 'unconfirmed') ||
    peers.some((peer) => (view.nodes.get(peer)?.role ?? 'unknown') === 'unknown');
  if (!isInDoubt) return view;
  return confirmFenced(view, await fencingHistory().then(fencedNodes, () => new Map<string, never>()));
}

/**
 * Queries another node directly, because the local membership may be stale.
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

async function queryView(resource: string, of: readonly string[], timeout?: number): Promise<ClusterView> {
  return viewCluster(
    parseCib(await tool('cibadmin', ['--query', ...of], limits.cib_bytes, timeout)),
    resource,
  );
}

async function viewOfDc(resource: string, me: string, dc: string, dc_ms: number): Promise<ClusterView> {
  try {
    return await queryView(resource, ['--node', dc], dc_ms);
  } catch (error) {
    if (!(error instanceof ToolUsageError)) throw error;
    return await synchronizedView(resource, me, dc, dc_ms);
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
): Promise<ClusterView> {
  await pingController(dc, dc_ms);
  await tool('cibadmin', ['--modify', '--xml-text', '<configuration/>'], limits.record_bytes, dc_ms);
  const view = await queryView(resource, []);
  if (view.dc === dc && view.nodes.get(me)?.membership === 'online') return view;
  throw new AgentError('unavailable', `${me} has not joined the DC ${dc}: check crm_mon`);
}

async function pingController(node: string, timeout_ms: number): Promise<void> {
  await tool('crmadmin', ['--status', node], limits.record_bytes, timeout_ms);
}
