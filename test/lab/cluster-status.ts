// Looks up resource roles in the cluster status.
import type { ClusterStatus } from '../../src/pacemaker/cluster-status.js';

/** Node on which `resource` is Promoted. */
export function promotedNode(status: ClusterStatus, resource: string): string | undefined {
  return status.instances.find((one) => one.resource === resource && one.role === 'Promoted')?.node;
}

/** Nodes on which `resource` is Unpromoted. */
export function unpromotedNodes(status: ClusterStatus, resource: string): string[] {
  return status.instances
    .filter((one) => one.resource === resource && one.role === 'Unpromoted')
    .map((one) => one.node);
}
