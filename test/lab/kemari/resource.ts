// Builds the pcs commands that manage the resource.
import type { Lab } from '../lab.js';
import { promotedNode, unpromotedNodes } from '../cluster-status.js';
import { waitFor } from '../wait-for.js';
import { domainPath } from './domain.js';

/** OCF parameters by name. */
export type Parameters = Readonly<Record<string, string>>;

const assignments = (parameters: Parameters) =>
  Object.entries(parameters).map(([name, value]) => `${name}=${value}`);

/** Returns the README's command, plus the parameters and the clone's meta attributes that a test is about. */
export function createCommand(
  resource: string,
  parameters: Parameters = {},
  meta: Parameters = {},
): string[] {
  return [
    ...['pcs', 'resource', 'create', resource, 'ocf:kemari:vm', ...assignments(parameters)],
    ...['promotable', ...assignments(meta)],
  ];
}

/** Returns the domain XML path and the replication addresses as parameters. */
export function explicitParameters(lab: Lab, resource: string): Parameters {
  const addresses = lab.nodes.map((node) => `${node}:${lab.inventory.address(node, 'sync')}`);
  return { config: domainPath(resource), sync_address: addresses.join(';') };
}

/** Returns a command that leaves nothing to the agent. It serves tests of monitor intervals. */
export function tunedCommand(
  lab: Lab,
  resource: string,
  parameters: Parameters = {},
  monitor_s: readonly [promoted: number, unpromoted: number] = [5, 6],
): string[] {
  return [
    ...['pcs', 'resource', 'create', resource, 'ocf:kemari:vm'],
    ...assignments({ ...explicitParameters(lab, resource), ...parameters }),
    ...['op', 'start', 'timeout=120s', 'promote', 'timeout=60s', 'on-fail=demote'],
    ...['demote', 'timeout=120s', 'stop', 'timeout=120s'],
    ...['monitor', `interval=${monitor_s[0]}s`, 'role=Promoted', 'timeout=20s', 'on-fail=demote'],
    ...['monitor', `interval=${monitor_s[1]}s`, 'role=Unpromoted', 'timeout=20s'],
    ...['promotable', 'promoted-max=1', 'clone-max=2', 'notify=false', 'priority=1'],
  ];
}

/** Returns the switchover command. pcs removes its constraint when the move completes. */
export function moveCommand(resource: string, node: string): string[] {
  return ['pcs', 'resource', 'move', `${resource}-clone`, node, '--promoted'];
}

/** Waits until the resource is Promoted on one node and Unpromoted on another; returns the promoted one's name. */
export function waitUntilPlaced(
  lab: Lab,
  observer: string,
  resource: string,
  timeout_ms = 60_000,
): Promise<string> {
  return waitFor(
    `${resource} to run on two nodes or more`,
    async () => {
      const status = await lab.status(observer);
      const promoted = promotedNode(status, resource);
      return unpromotedNodes(status, resource).length > 0 && promoted;
    },
    { timeout_ms },
  );
}
