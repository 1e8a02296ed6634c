// Removes what a drill has added to Pacemaker's failure records, and keeps all other records.
// The survivor's degraded monitor result belongs to its supervisor; see pacemaker/workarounds/degraded-entries.ts.
import { attributeName } from '../../common/node-attributes.js';
import { limits } from '../../common/limits.js';
import { descendants, type Element } from '../../common/xml.js';
import { pairsOf } from '../../pacemaker/resources.js';
import { cib, tool } from '../../pacemaker/tools.js';
import type { CommandLine } from '../../tune/change.js';
import type { Plan } from './plan.js';

/** The transient attributes by node. They include the fail counts. */
export type FailureRecords = ReadonlyMap<string, ReadonlyMap<string, string>>;

/** Pure. */
export function transientAttributes(root: Element): FailureRecords {
  return new Map(
    descendants(root, 'node_state').map((state) => [
      state.attributes.get('uname') ?? '',
      new Map(descendants(state, 'transient_attributes').flatMap((one) => [...pairsOf(one)])),
    ]),
  );
}

/** @throws AgentError if the cluster does not answer */
export async function readFailureRecords(): Promise<FailureRecords> {
  return transientAttributes(await cib());
}

/** @throws AgentError if the cluster does not answer or refuses a change */
export async function cleanUp(plan: Plan, before: FailureRecords): Promise<void> {
  for (const [program, ...args] of cleanupCommands(plan, before, await readFailureRecords()))
    await tool(program, args, limits.cib_bytes, limits.action_ms);
}

/** @param operation the name and the interval in milliseconds, such as `monitor_5000` */
function cleanup(resource: string, node: string, operation: string): CommandLine {
  const [name = '', interval_ms = ''] = operation.split('_');
  const which = [
    '--resource',
    resource,
    '--node',
    node,
    '--operation',
    name,
    '--interval',
    `${interval_ms}ms`,
  ];
  // With --force, crm_resource takes the clone's first instance. It then clears the fail count on any node, but the failed
  // action only on the node of that instance (clear_rsc_failures in 2.1.5 and 3.0.0).
  return ['crm_resource', '--cleanup', ...which];
}

/** The supervisor reports the kill as `asyncmon`, unless a monitor finds it first. A fencing leaves no fail count. Pure. */
export function cleanupCommands(
  { resource, target, fence }: Plan,
  before: FailureRecords,
  now: FailureRecords,
): CommandLine[] {
  if (fence) return [];
  const earlier = before.get(target) ?? new Map<string, string>();
  const restore = (name: string): CommandLine => {
    const value = earlier.get(name);
    return ['attrd_updater', '-n', name, '-N', target, ...(value === undefined ? ['-D'] : ['-U', value])];
  };
  const prefix = `fail-count-${resource}#`;
  const commands = [...(now.get(target) ?? [])].flatMap(([name, count]) => {
    const operation = name.startsWith(prefix) ? name.slice(prefix.length) : '';
    if (!/^(?:asyncmon|monitor)_\d+$/.test(operation) || count === earlier.get(name)) return [];
    if (!earlier.has(name)) return [cleanup(resource, target, operation)];
    // A cleanup would also erase the earlier failures of this operation.
    return [name, `last-failure-${resource}#${operation}`].map(restore);
  });
  return commands.length > 0 ? [...commands, restore(attributeName('last_failure', resource))] : [];
}
