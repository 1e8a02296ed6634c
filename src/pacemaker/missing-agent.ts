// Finds the online nodes on which Pacemaker never runs the resource agent.
import { descendants, type Element } from '../common/xml.js';
import type { ClusterView } from './cluster-view.js';
import { matchesPattern } from './constraints.js';
import { cibConfiguration } from './tools.js';

/**
 * Returns those of `nodes` that lack the agent, or that a constraint excludes from the probes.
 * @throws AgentError if the cluster does not answer
 */
export async function nodesWithoutAgent(
  resource: string,
  cluster: ClusterView,
  nodes: readonly string[],
): Promise<string[]> {
  const online = nodes.filter((node) => cluster.nodes.get(node)?.membership === 'online');
  const unprobed = online.filter((node) => cluster.nodes.get(node)?.role === 'unknown');
  const cib = unprobed.length > 0 ? await cibConfiguration() : undefined;
  const ids = [resource, cluster.target ?? resource];
  return online.filter(
    (node) =>
      cluster.nodes.get(node)?.lacks_agent ??
      (cib && unprobed.includes(node) && isNeverProbed(cib, ids, node)),
  );
}

/**
 * Whether `resource-discovery` explains why a node has no probe of the resource with these ids. Rules are not
 * evaluated. A rule may have selected any node that has no probe. Pure.
 */
export function isNeverProbed(cib: Element, ids: readonly string[], node: string): boolean {
  const locations = descendants(cib, 'rsc_location').filter((one) => ids.some((id) => selects(one, id)));
  const nodesOf = (discovery: string): (string | undefined)[] =>
    locations
      .filter(({ attributes }) => attributes.get('resource-discovery') === discovery)
      .map(({ attributes }) => attributes.get('node'));
  const exclusive = nodesOf('exclusive');
  const isExcluded = exclusive.length > 0 && !exclusive.includes(node);
  return isExcluded || nodesOf('never').some((one) => one === undefined || one === node);
}

function selects(location: Element, id: string): boolean {
  const pattern = location.attributes.get('rsc-pattern');
  if (pattern !== undefined) return matchesPattern(pattern, id);
  const members = descendants(location, 'resource_ref').map(({ attributes }) => attributes.get('id'));
  return location.attributes.get('rsc') === id || members.includes(id);
}
