// The clusters in which the quorum's vote always follows the witness's grant. native/tests/cluster_model/topology checks
// each of them. Pure.
import { HEURISTICS, PREFERENCE_KEY } from '../pacemaker/device-preference.js';
import type { Hazard } from '../pacemaker/hazards.js';

type Cmap = ReadonlyMap<string, string>;

const NODES_MAX = 5;
const MAY_DIFFER = 'so the quorum could pass to the node without the guest';
const WHILE_STOPPED = 'while the cluster is stopped, run';

/** Whether the quorum device can have to choose between two halves of the nodes. */
export function canTie(cmap: Cmap, nodes: number): boolean {
  return nodes % 2 === 0 && cmap.has('quorum.device.net.host');
}

/** Why a pair in this cluster must not use a witness. */
export function topologyObstacle(cmap: Cmap, nodes: number): Hazard | undefined {
  const hasDevice = cmap.has('quorum.device.net.host');
  if (nodes < (hasDevice ? 2 : 3))
    return {
      reason: 'the cluster has no third machine for a witness',
      next_step:
        'add a quorum device, and run a witness on its host: pcs quorum device add model net host=THIRD-HOST algorithm=ffsplit',
    };
  if (nodes > NODES_MAX)
    return {
      reason: `the cluster has ${nodes} nodes, and a witness supports at most ${NODES_MAX}`,
      next_step: 'run the VM without a witness, or in a smaller cluster',
    };
  if ([...cmap].some(([key, votes]) => /^nodelist\.node\.\d+\.quorum_votes$/.test(key) && votes !== '1'))
    return {
      reason: `the nodes do not have one vote each, ${MAY_DIFFER}`,
      next_step: 'remove quorum_votes from corosync.conf on every node, then run: corosync-cfgtool -R',
    };
  if (cmap.get('quorum.last_man_standing') === '1')
    return {
      reason: `last_man_standing lowers the quorum, ${MAY_DIFFER}`,
      next_step: `${WHILE_STOPPED}: pcs quorum update last_man_standing=0`,
    };
  return hasDevice ? deviceObstacle(cmap, nodes) : undefined;
}

function deviceObstacle(cmap: Cmap, nodes: number): Hazard | undefined {
  const algorithm = cmap.get('quorum.device.net.algorithm') ?? 'ffsplit';
  if (algorithm !== 'ffsplit')
    return {
      reason: `the quorum device uses the algorithm ${algorithm}, ${MAY_DIFFER}`,
      next_step: 'pcs quorum device update model algorithm=ffsplit',
    };
  if (!canTie(cmap, nodes)) return undefined;
  if (/^(?:off|no|0)$/i.test(cmap.get('quorum.device.net.keep_active_partition_tie_breaker') ?? ''))
    return {
      reason: `keep_active_partition_tie_breaker is off, ${MAY_DIFFER}`,
      next_step:
        'remove it from corosync.conf on every node, run corosync-cfgtool -R, then restart corosync-qdevice on every node',
    };
  // The site's heuristics can pass on both sides, and a further one cannot outweigh them.
  if (![...cmap.keys()].some((key) => key.startsWith(`${HEURISTICS}exec_`) && key !== PREFERENCE_KEY))
    return undefined;
  return {
    reason: "the quorum device's heuristics could prefer the node without the guest",
    next_step: 'pcs quorum device heuristics remove',
  };
}
