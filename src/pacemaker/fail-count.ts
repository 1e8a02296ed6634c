import { limits } from '../common/limits.js';
import { INFINITY, parseScore, type ResourceSettings } from './resource-settings.js';
import { queryAttribute, setAttribute } from './tools.js';

/** Whether enough failures ban the VM from a node. Pure. */
export function hasFiniteThreshold({ meta }: Pick<ResourceSettings, 'meta'>): boolean {
  const threshold = parseScore(meta('migration-threshold'));
  return threshold > 0 && threshold < INFINITY;
}

/**
 * Takes one failure off the fail count of an action, such as `monitor_5000`. Leaves an infinite count alone.
 * @returns whether the count has changed
 * @throws AgentError if the cluster refuses the change
 */
export async function lowerFailCount(resource: string, node: string, action: string): Promise<boolean> {
  const name = `fail-count-${resource}#${action}`;
  const count = parseScore(await queryAttribute(name, node));
  if (count < 1 || count >= INFINITY) return false;
  await setAttribute(name, node, String(count - 1), limits.cluster_tool_max_ms);
  return true;
}
