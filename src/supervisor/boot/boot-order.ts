// Applies boot_after. An order constraint cannot do this, because Pacemaker does not tell a boot from a failover.
import { monotonic } from '../../common/clock.js';
import { limits } from '../../common/limits.js';
import type { ResourcePaths } from '../../common/paths.js';
import type { ClusterStatus } from '../../pacemaker/cluster-status.js';
import { valuesInEffect } from '../cluster/values-in-effect.js';
import type { ClusterReader } from '../cluster/cluster-reader.js';

/** Whether Pacemaker has completed the VM's promotion, and has no reason to undo it. Pure. */
export function isUp({ vms, instances, nodes }: ClusterStatus, resource: string): boolean {
  const isHealthy = (node: string) => nodes.some((one) => one.name === node && one.online && !one.unclean);
  const isEnabled = vms.some(({ id, disabled }) => id === resource && !disabled);
  const promoted = instances.filter((one) => one.resource === resource && one.role === 'Promoted');
  return isEnabled && promoted.some((one) => !one.failed && one.pending === undefined && isHealthy(one.node));
}

export class BootOrder {
  readonly #paths: ResourcePaths;
  readonly #cluster: Pick<ClusterReader, 'status'>;
  /** When each VM was last seen up. */
  readonly #upAt = new Map<string, number>();

  constructor(paths: ResourcePaths, cluster: Pick<ClusterReader, 'status'>) {
    this.#paths = paths;
    this.#cluster = cluster;
  }

  /** Names a VM for which a cold boot must wait. Never throws. */
  async awaited(): Promise<string | undefined> {
    const { boot_after } = await valuesInEffect(this.#paths, 'boot_after');
    if (boot_after.length > 0) {
      const cluster = await this.#cluster.status(limits.boot_order_poll_ms).catch(() => undefined);
      for (const name of boot_after) if (cluster && isUp(cluster, name)) this.#upAt.set(name, monotonic());
    }
    return boot_after.find(
      (name) => monotonic() - (this.#upAt.get(name) ?? -Infinity) > limits.boot_order_grace_ms,
    );
  }
}
