// With two nodes, a secondary that was cut off may reach the quorum device again before it reaches the primary. The device
// would then choose by node id, and Pacemaker could stop and fence the node that has the only copy of the guest.
// The device prefers a node whose heuristics pass. corosync-qdevice reads them from the local node's runtime configuration.
import { setTimeout as sleep } from 'node:timers/promises';
import { limits } from '../../common/limits.js';
import { tool } from '../../pacemaker/tools.js';

const HEURISTICS = 'quorum.device.heuristics.';
const [MODE, COMMAND] = [`${HEURISTICS}mode`, `${HEURISTICS}exec_kemari`];

/** Whether Kemari must break a tie. A site's own heuristics stay untouched. Pure. */
export function needsTieBreak(cmap: ReadonlyMap<string, string>, nodes: number): boolean {
  const hasOwn = [...cmap.keys()].some((key) => key.startsWith(`${HEURISTICS}exec_`) && key !== COMMAND);
  return nodes === 2 && cmap.has('quorum.device.net.host') && !hasOwn;
}

/**
 * Makes the quorum device prefer this node until the membership has settled.
 * @throws AgentError if Corosync does not answer
 */
export async function winTies(): Promise<void> {
  const cmap = (...args: string[]) =>
    tool('corosync-cmapctl', args, limits.record_bytes, limits.cluster_tool_max_ms);
  await Promise.all([cmap('-s', COMMAND, 'str', '/bin/true'), cmap('-s', MODE, 'str', 'sync')]);
  await sleep(limits.tie_break_ms, undefined, { ref: false });
  // The supervisor of another VM may have deleted the keys.
  await cmap('-d', MODE, COMMAND).catch(() => undefined);
}
