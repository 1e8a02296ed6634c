// Checks of the cluster configuration that precede a start.
import { monotonic } from '../common/clock.js';
import { AgentError } from '../common/error.js';
import { limits } from '../common/limits.js';
import type { Environment } from '../common/paths.js';
import { descendants, type Element } from '../common/xml.js';
import { isRemoteNode, isYes } from '../pacemaker/cib.js';
import { viewCluster } from '../pacemaker/cluster-view.js';
import { isRunByPacemaker, metaAttribute, resourceName } from '../pacemaker/environment.js';
import { enableFencingCommand, isUnfenced } from '../pacemaker/fencing-properties.js';
import { makePromotableCommand, vmResources } from '../pacemaker/resources.js';
import { cib } from '../pacemaker/tools.js';
import { fencingProblem, nonPowerFenceAgent } from '../pacemaker/power-fencing.js';
import { retryUntil } from './retry.js';

/**
 * Returns undefined if the cluster does not answer; the caller then skips the checks.
 * ocf-tester may run without a cluster, and a slow cluster must not keep a replica from starting.
 */
export async function cibIfAvailable(env: Environment, deadline: number): Promise<Element | undefined> {
  const last = isRunByPacemaker(env) ? Math.min(deadline, monotonic() + limits.fencing_answer_ms) : 0;
  return await retryUntil(cib, last).catch(() => undefined);
}

/** @throws AgentError missing-requirement: Pacemaker Remote nodes have no vote and no fencer to query */
export function requireClusterNode(root: Element, env: Environment): void {
  const node = metaAttribute(env, 'on_node') ?? '';
  if (!isRemoteNode(root, node)) return;
  const resource = resourceName(env);
  const clone = viewCluster(root, resource).target ?? resource;
  throw new AgentError(
    'missing-requirement',
    `Kemari cannot run on a Pacemaker Remote node. Run: pcs resource ban ${clone} ${node}`,
  );
}

/** @throws AgentError bad-parameter: the cluster cannot power off a failed node */
export function requireFencing(root: Element): void {
  const reason = fencingProblem(
    !descendants(root, 'crm_config').some(isUnfenced),
    nonPowerFenceAgent(root),
    enableFencingCommand(root),
  );
  if (reason !== undefined)
    throw new AgentError('bad-parameter', `${reason}, or set allow_unfenced=true for a test`);
}

/**
 * Returns an exit reason if Pacemaker would show the resource as started but never boot its guest.
 * ocf-tester and debug-start are exempt, because their user runs `promote` directly.
 */
export function notPromotableReason(root: Element, env: Environment): string | undefined {
  if (!isRunByPacemaker(env) || isYes(metaAttribute(env, 'promotable'))) return undefined;
  const resource = resourceName(env);
  const vm = vmResources(root).find(({ id }) => id === resource);
  const command = vm && makePromotableCommand(root, vm.primitive);
  return command && `Not a promotable clone. Run: ${command}; pcs resource cleanup ${resource}`;
}
