// Finds the nodes that Pacemaker could not fence. Their failure would block the failover. Pure.
import type { ClusterStatus } from './cluster-status.js';
import type { FencingDevice, FencingSettings } from './fencing-settings.js';
import type { Hazard } from './hazards.js';
import { fencingFault, LEAVES_RUNNING } from './power-fencing.js';

type Resources = Pick<ClusterStatus, 'instances' | 'failures'>;

export function fencingHazards(
  settings: FencingSettings,
  status: Resources,
  nodes: readonly string[],
): Hazard[] {
  const fault = fencingFault(settings.fencing, settings.non_power_agent, settings.enable_command);
  if (fault) {
    const [cause, next_step] = fault;
    return [{ reason: `${cause}: the guest cannot fail over`, next_step }];
  }
  if (settings.diskless) return [];
  return nodes.flatMap((node) => {
    const devices = [...settings.devices.values()].filter((device) => mayFence(device, node));
    if (devices.some((device) => !device.disabled && !hasFailed(device, status))) return [];
    const effect = `the guest can stay down if ${node} fails`;
    const [device] = devices;
    if (!device)
      return {
        reason: `no device can fence ${node}: ${effect}`,
        next_step: `pcs stonith create fence-${node} AGENT pcmk_host_list=${node} …`,
      };
    return {
      reason: `the fence device ${device.id} ${device.disabled ? 'is disabled' : 'has failed'}: ${effect}`,
      next_step: device.disabled
        ? `pcs stonith enable ${device.id}`
        : `find the cause with pcs stonith status, then run: pcs stonith cleanup ${device.id}`,
    };
  });
}

/** A device that discovers its targets counts for every node. fence_kdump only waits for a crash dump. */
function mayFence({ agent, hosts }: FencingDevice, node: string): boolean {
  if (agent === 'fence_kdump' || LEAVES_RUNNING.test(agent)) return false;
  return !hosts || [...hosts].some((host) => host.toLowerCase() === node.toLowerCase());
}

/** The fencer also uses a device that has not started yet, as after a node has rejoined. */
function hasFailed({ id }: FencingDevice, { instances, failures }: Resources): boolean {
  return (
    failures.some(({ operation }) => operation.replace(/_[a-z]+_\d+$/, '') === id) &&
    !instances.some(({ resource, failed }) => resource === id && !failed)
  );
}
