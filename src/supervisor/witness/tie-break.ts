// With two nodes, a secondary that was cut off may reach the quorum device again before it reaches the primary. The device
// would then choose by node id, and Pacemaker could stop and fence the node that has the only copy of the guest.
// The device prefers a node whose heuristics pass. corosync-qdevice reads them from the local node's runtime configuration.
import { setTimeout as sleep } from 'node:timers/promises';
import { limits } from '../../common/limits.js';
import { tool } from '../../pacemaker/tools.js';
import { TIE_BREAK_KEY } from '../../witness/ties.js';

const MODE = 'quorum.device.heuristics.mode';

/**
 * Makes the quorum device prefer this node until the membership has settled.
 * @throws AgentError if Corosync does not answer
 */
export async function winTies(): Promise<void> {
  const cmap = (...args: string[]) =>
    tool('corosync-cmapctl', args, limits.record_bytes, limits.cluster_tool_max_ms);
  await Promise.all([cmap('-s', TIE_BREAK_KEY, 'str', '/bin/true'), cmap('-s', MODE, 'str', 'sync')]);
  await sleep(limits.tie_break_ms, undefined, { ref: false });
  // The supervisor of another VM may have deleted the keys.
  await cmap('-d', MODE, TIE_BREAK_KEY).catch(() => undefined);
}
