import { monotonic } from '../../common/clock.js';
import { messageOf } from '../../common/error.js';
import { limits } from '../../common/limits.js';
import type { Watch } from '../../fencing/decide-watch.js';
import type { Evidence, PeerEvidence } from '../../fencing/evidence.js';
import { parseToken, type OutdateToken, type OutdateTokens } from '../../fencing/outdate-token.js';
import { clusterView, mayHaveConstraint } from '../../pacemaker/dc-query.js';
import { hasQuorum } from '../../pacemaker/tools.js';
import { parseNodeState } from '../../state/attribute.js';
import type { ClusterReader } from './cluster-reader.js';
import type { SupervisorParts } from './parts.js';

/** The queried part of the cluster state. */
export type ClusterSnapshot = Pick<
  Evidence,
  'cluster' | 'cluster_error' | 'quorate' | 'requests' | 'acks' | 'others' | 'dead_guests'
>;

export const NO_SNAPSHOT: ClusterSnapshot = {
  cluster: undefined,
  quorate: false,
  requests: new Map(),
  acks: new Map(),
  others: new Map(),
};

export interface QueryTimeouts {
  /** The shortest timeout for a remote DC. */
  readonly dc_ms?: number;
  /** The limit to which the timeouts of the CIB and fencer queries may grow. */
  readonly max_ms?: number;
}

/**
 * Runs the cluster queries in parallel, each with its own timeout. A failed query yields no evidence. The scope
 * `others` covers everything except outdate requests and acknowledgements.
 */
export async function queryCluster(
  { launch: { resource, node, peers }, cluster: reader }: SupervisorParts,
  scope: Watch | 'others',
  { dc_ms = limits.cluster_tool_ms, max_ms = limits.cluster_tool_ms }: QueryTimeouts = {},
): Promise<ClusterSnapshot> {
  if (scope === 'requests') return { ...NO_SNAPSHOT, ...(await queryRequests(reader)) };
  if (scope === 'constraint') {
    // A frozen guest waits for the answer to a request, so that answer must not wait for this query.
    const mayBeBanned = mayHaveConstraint(resource);
    const requests = await queryTokens(reader, 'outdate_request');
    if (requests.size === 0 && !(await mayBeBanned)) return NO_SNAPSHOT;
  }
  const watch = scope === 'constraint' ? 'everything' : scope;
  const began = monotonic();
  const [view, members] = await Promise.all([
    watch === 'everything' || watch === 'others'
      ? clusterView(resource, node, dc_ms, peers, max_ms).then(
          (cluster) => ({ cluster }),
          (error: unknown) => ({ cluster: undefined, cluster_error: messageOf(error) }),
        )
      : { cluster: undefined },
    queryMembers(reader, watch),
  ]);
  // Quorum and the node attributes must not grow old while a slow CIB query runs.
  const isOld = view.cluster !== undefined && monotonic() - began > limits.cluster_tool_ms;
  return { ...view, ...(isOld ? await queryMembers(reader, watch) : members) };
}

/** The evidence for a promotion that no demote action precedes. */
export async function queryFailover(parts: SupervisorParts): Promise<ClusterSnapshot> {
  const [snapshot, reports] = await Promise.all([
    queryCluster(parts, 'others', { dc_ms: limits.dc_initial_ms, max_ms: limits.cluster_tool_max_ms }),
    parts.cluster.attribute('dead_guest'),
  ]);
  return { ...snapshot, dead_guests: new Map([...reports].map(([node, text]) => [node, Number(text)])) };
}

/** The evidence that does not come from the CIB. */
async function queryMembers(
  reader: ClusterReader,
  watch: Watch | 'others',
): Promise<Omit<ClusterSnapshot, 'cluster' | 'cluster_error'>> {
  const [quorate, { requests, acks }, others] = await Promise.all([
    hasQuorum(),
    watch === 'everything' ? queryRequests(reader) : NO_SNAPSHOT,
    watch === 'quorum' ? NO_SNAPSHOT.others : queryNodeStates(reader),
  ]);
  return { quorate, requests, acks, others };
}

/** The acknowledgements matter only if there is a request. */
async function queryRequests(reader: ClusterReader): Promise<Pick<ClusterSnapshot, 'requests' | 'acks'>> {
  const requests = await queryTokens(reader, 'outdate_request');
  return { requests, acks: requests.size > 0 ? await queryTokens(reader, 'outdated') : requests };
}

export async function queryTokens(
  reader: ClusterReader,
  key: 'outdate_request' | 'outdated',
): Promise<OutdateTokens> {
  const found = new Map<string, OutdateToken>();
  for (const [node, text] of await reader.attribute(key)) {
    const token = parseToken(text);
    if (token) found.set(node, token);
  }
  return found;
}

async function queryNodeStates(reader: ClusterReader): Promise<Evidence['others']> {
  const found = new Map<string, PeerEvidence>();
  for (const [node, text] of await reader.attribute('node_state')) {
    const state = parseNodeState(text);
    if (!state) continue;
    const { role, generation, sync } = state;
    const state_lost = sync === 'unknown';
    found.set(node, { runs: role === 'primary', has_copy: role === 'replica', generation, state_lost });
  }
  return found;
}
