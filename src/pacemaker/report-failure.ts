import { limits } from '../common/limits.js';
import { lookUpDc, nodeQuery, tool } from './tools.js';

/** The controller state when no transition is pending. */
export const IDLE = 'S_IDLE';

/** The controller state while it completes the join of a node. */
export const JOINING = 'S_FINALIZE_JOIN';

/**
 * Returns the DC's controller state, or undefined if no DC answers. The text around the state differs between Pacemaker
 * 1.1, 2 and 3.
 */
export async function controllerState(): Promise<string | undefined> {
  const controller = await lookUpDc();
  if (controller === undefined) return undefined;
  const asked = await nodeQuery('crmadmin', ['--status', controller]).catch(() => '');
  return /\bS_[A-Z_]+\b/.exec(asked)?.[0];
}

/**
 * Marks the instance on a node as failed. Pacemaker records an `asyncmon` operation with code 1 ("Simulated failure"),
 * increments the fail count and aborts the current transition. No on-fail setting applies: Pacemaker restarts the
 * instance in either role before it promotes another one (crm_simulate, 2.1.5).
 * @throws AgentError if the cluster rejects the report
 */
export async function reportFailure(resource: string, node: string): Promise<void> {
  await tool('crm_resource', ['--fail', '--resource', resource, '--node', node]);
}

/** Makes Pacemaker forget the instance on a node and probe it. @throws AgentError if the cluster rejects the request */
export async function requestProbe(resource: string, node: string): Promise<void> {
  const args = ['--refresh', '--resource', resource, '--node', node];
  await tool('crm_resource', args, limits.record_bytes, limits.cluster_tool_max_ms);
}
