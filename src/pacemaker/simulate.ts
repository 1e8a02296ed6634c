import { limits } from '../common/limits.js';
import { descendants, type Element } from '../common/xml.js';
import { parseCib } from './cib.js';
import { readClusterStatus, type ClusterStatus } from './cluster-status.js';
import { tool } from './tools.js';

/** What the scheduler would do now. */
export interface Simulation {
  /** The cluster after the transition. */
  readonly outcome: ClusterStatus;
  /** The nodes that have an instance of the resource after the transition. */
  nodesOf(resource: string): string[];
  includes(action: 'start' | 'stop', resource: string, node: string): boolean;
}

/** @throws AgentError if the cluster does not answer */
export async function simulate(timeout_ms: number): Promise<Simulation> {
  const args = ['--live-check', '--simulate', '--output-as=xml'];
  const output = parseCib(await tool('crm_simulate', args, limits.cib_bytes, timeout_ms), 'crm_simulate');
  const section = (name: string): Element => ({ ...output, children: descendants(output, name) });
  const outcome = readClusterStatus(section('revised_cluster_status'));
  const isInstance = (id: string | undefined, resource: string) => id?.replace(/:\d+$/, '') === resource;
  return {
    outcome,
    nodesOf: (resource) =>
      outcome.instances.filter((one) => isInstance(one.resource, resource)).map(({ node }) => node),
    includes: (action, resource, node) =>
      descendants(section('transition'), 'rsc_action').some(
        ({ attributes }) =>
          attributes.get('op') === action &&
          attributes.get('node') === node &&
          isInstance(attributes.get('resource'), resource),
      ),
  };
}
