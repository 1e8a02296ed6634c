// Finds the nodes that Pacemaker could not fence. Their failure would block the failover. Pure.
import type { ClusterStatus } from './cluster-status.js';
import { WATCHDOG_DEVICE, type FencingDevice, type FencingSettings } from './fencing-settings.js';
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
  return [...reactionHazards(settings), ...deviceHazards(settings, status, nodes)];
}

/** The fencer does not notice that its target has returned (remote_op_watchdog_done). */
export function reactionHazards({ diskless, resets_when_fenced }: FencingSettings): Hazard[] {
  if (!diskless || resets_when_fenced) return [];
  return [
    {
      reason:
        'if a split ends before the watchdog expires, the fenced node only stops Pacemaker, and can keep running its guests',
      next_step: 'pcs property set fence-reaction=panic',
    },
  ];
}

function deviceHazards(settings: FencingSettings, status: Resources, nodes: readonly string[]): Hazard[] {
  return nodes.flatMap((node) => {
    if (settings.watchdog_targets.has(node)) return [];
    const devices = [...settings.devices.values()].filter((device) => mayFence(device, node));
    if (devices.some((device) => !device.disabled && !hasFailed(device, status))) return [];
    const effect = `the guest can stay down if ${node} fails`;
    const [device] = devices;
    if (!device)
      return {
        reason: `no device can fence ${node}: ${effect}`,
        next_step: settings.has_watchdog
          ? 'kemari doctor'
          : `pcs stonith create fence-${node} AGENT pcmk_host_list=${node} …`,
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
function mayFence({ id, agent, hosts }: FencingDevice, node: string): boolean {
  if (id === WATCHDOG_DEVICE || agent === 'fence_kdump' || LEAVES_RUNNING.test(agent)) return false;
  return !hosts || [...hosts].some((host) => host.toLowerCase() === node.toLowerCase());
}

/** The fencer also uses a device that has not started yet, as after a node has rejoined. */
function hasFailed({ id }: FencingDevice, { instances, failures }: Resources): boolean {
  return (
    failures.some(({ operation }) => operation.replace(/_[a-z]+_\d+$/, '') === id) &&
    !instances.some(({ resource, failed }) => resource === id && !failed)
  );
}
