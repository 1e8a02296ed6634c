// Removes what a drill has added to Pacemaker's failure records, and keeps all other records.
import { limits } from '../../common/limits.js';
import { descendants, type Element } from '../../common/xml.js';
import { lastFailureAttribute, type FailedOperation } from '../../pacemaker/cluster-status.js';
import { exitCode } from '../../pacemaker/exit-codes.js';
import { pairsOf } from '../../pacemaker/resources.js';
import { cib, clusterStatus, tool } from '../../pacemaker/tools.js';
import type { CommandLine } from '../../tune/change.js';
import type { Plan } from './plan.js';

export interface FailureRecords {
  /** The transient attributes by node. They include the fail counts. */
  readonly attributes: ReadonlyMap<string, ReadonlyMap<string, string>>;
  readonly failures: readonly FailedOperation[];
}

/** Pure. */
export function transientAttributes(root: Element): FailureRecords['attributes'] {
  return new Map(
    descendants(root, 'node_state').map((state) => [
      state.attributes.get('uname') ?? '',
      new Map(descendants(state, 'transient_attributes').flatMap((one) => [...pairsOf(one)])),
    ]),
  );
}

/** @throws AgentError if the cluster does not answer */
export async function readFailureRecords(): Promise<FailureRecords> {
  const [root, { failures }] = await Promise.all([cib(), clusterStatus()]);
  return { attributes: transientAttributes(root), failures };
}

/** @throws AgentError if the cluster does not answer or refuses a change */
export async function cleanUp(plan: Plan, before: FailureRecords): Promise<void> {
  for (const [program, ...args] of cleanupCommands(plan, before, await readFailureRecords()))
    await tool(program, args, limits.cib_bytes, limits.action_ms);
}

/** Pure. */
export function cleanupCommands(plan: Plan, before: FailureRecords, now: FailureRecords): CommandLine[] {
  return [
    ...(plan.fence ? [] : undoKill(plan, before, now)),
    ...plan.vms.flatMap(({ resource, survivor }) => undoDegraded(resource, survivor, before, now)),
  ];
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
  // Without --force, the cleanup covers all members of the clone.
  return ['crm_resource', '--cleanup', '--force', ...which];
}

/** The supervisor reports the kill as `asyncmon`, unless a monitor finds it first. */
function undoKill({ resource, target }: Plan, before: FailureRecords, now: FailureRecords): CommandLine[] {
  const earlier = before.attributes.get(target) ?? new Map<string, string>();
  const restore = (name: string): CommandLine => {
    const value = earlier.get(name);
    return ['attrd_updater', '-n', name, '-N', target, ...(value === undefined ? ['-D'] : ['-U', value])];
  };
  const prefix = `fail-count-${resource}#`;
  const commands = [...(now.attributes.get(target) ?? [])].flatMap(([name, count]) => {
    const operation = name.startsWith(prefix) ? name.slice(prefix.length) : '';
    if (!/^(?:asyncmon|monitor)_\d+$/.test(operation) || count === earlier.get(name)) return [];
    if (!earlier.has(name)) return [cleanup(resource, target, operation)];
    // A cleanup would also erase the earlier failures of this operation.
    return [name, `last-failure-${resource}#${operation}`].map(restore);
  });
  return commands.length > 0 ? [...commands, restore(lastFailureAttribute(resource))] : [];
}

/** A monitor of the unprotected guest leaves a degraded result among the failed actions. */
function undoDegraded(resource: string, node: string, before: FailureRecords, now: FailureRecords) {
  const degraded = ({ failures }: FailureRecords) =>
    failures
      .filter((one) => one.node === node && one.exit_code === exitCode.degraded_promoted)
      .flatMap(({ operation }) => {
        const [, id, monitor] = /^(.+?)(?::\d+)?_(monitor_\d+)$/.exec(operation) ?? [];
        return id === resource && monitor !== undefined ? monitor : [];
      });
  return degraded(now)
    .filter((monitor) => !degraded(before).includes(monitor))
    .filter((monitor) => now.attributes.get(node)?.has(`fail-count-${resource}#${monitor}`) !== true)
    .map((monitor) => cleanup(resource, node, monitor));
}
