// What keeps Pacemaker from running or promoting a resource on a node. Pure.
import type { ClusterStatus, NodeStatus } from './cluster-status.js';
import { constraintId } from './fencing-constraint.js';

export type Obstacle = readonly [reason: string, next_step: string];

export const NO_QUORUM: Obstacle = [
  'this node has no quorum',
  'bring back another node or the quorum device',
];

export function unavailability(node: NodeStatus): Obstacle | undefined {
  const { name, online, pending, standby, maintenance } = node;
  if (!online)
    return [`${name} is offline`, `find the cause on ${name}, then run: pcs cluster start ${name}`];
  if (pending) return [`Pacemaker is not ready on ${name}`, `if this lasts, run: pcs cluster start ${name}`];
  if (standby) return [`${name} is in standby`, `pcs node unstandby ${name}`];
  return maintenance ? [`${name} is in maintenance`, `pcs node unmaintenance ${name}`] : undefined;
}

/** Ignores the fencing constraint, which the supervisor removes once the replica is complete. */
export function banOn(
  { bans, vms }: ClusterStatus,
  resource: string,
  node: string,
  role: 'primary' | 'secondary',
): Obstacle | undefined {
  const names = [resource, vms.find(({ id }) => id === resource)?.clone];
  const ban = bans
    .filter(({ id }) => !`${id}-`.startsWith(`${constraintId(resource)}-`))
    .filter(({ promoted_only }) => role === 'primary' || !promoted_only)
    .find((one) => one.node === node && names.includes(one.resource));
  return ban && banObstacle(ban.id, resource, node);
}

export function banObstacle(constraint: string, resource: string, node: string): Obstacle {
  return [
    `the constraint ${constraint} bans ${resource} from ${node}`,
    `pcs constraint remove ${constraint}`,
  ];
}

export function failureObstacle(summary: string, resource: string): Obstacle {
  return [summary, `fix the cause, then run: pcs resource cleanup ${resource}`];
}

/** Returns undefined if Pacemaker would promote a replica on `node`. */
export function promotionObstacle(
  cluster: ClusterStatus,
  resource: string,
  node: string,
): Obstacle | undefined {
  if (!cluster.quorate) return NO_QUORUM;
  const away = cluster.nodes.filter(({ name }) => name === node).map(unavailability)[0];
  const obstacle = away ?? banOn(cluster, resource, node, 'primary');
  if (obstacle || cluster.instances.every((one) => one.resource !== resource || one.managed)) return obstacle;
  return [
    'Pacemaker does not manage the resource, so it would not fail over',
    `end the maintenance mode, or run: pcs resource manage ${resource}`,
  ];
}

/** The operator's remedy when fencing does not complete. Pacemaker stops trying after `stonith-max-attempts`. */
export function manualConfirmation(nodes: readonly string[]): string {
  const forEach = (command: string) => nodes.map((node) => `${command} ${node}`).join(' or ');
  return `run ${forEach('pcs stonith fence')}, or only if it is off, run: ${forEach('stonith_admin --confirm')}`;
}
