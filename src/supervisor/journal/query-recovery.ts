import { limits } from '../../common/limits.js';
import { attributeName } from '../../common/node-attributes.js';
import type { ResourcePaths } from '../../common/paths.js';
import type { RecoveryEvidence } from '../../fencing/decide-recovery.js';
import { clusterView } from '../../pacemaker/dc-query.js';
import { hasQuorum, queryAttributes } from '../../pacemaker/tools.js';
import { parseNodeState } from '../../state/attribute.js';
import type { DurableState } from '../../state/durable-state.js';
import { isForced, readForcedBoot } from '../../state/forced-boot.js';
import type { Launch } from '../../state/launch.js';
import { oldPrimaryAttribute } from './attributes.js';

/** Collects new evidence about the journal that has replaced generation `replaced`. Never throws. */
export async function queryRecovery(
  paths: ResourcePaths,
  { node: me, peers, allow_unfenced }: Pick<Launch, 'node' | 'peers' | 'allow_unfenced'>,
  durable: DurableState,
  replaced: number,
): Promise<RecoveryEvidence> {
  const { resource } = paths;
  const { cluster_tool_ms, cluster_tool_max_ms } = limits;
  // The other answers must not grow old while this slow query runs.
  const cluster = await clusterView(resource, me, cluster_tool_ms, peers, cluster_tool_max_ms).catch(
    () => undefined,
  );
  const [states, old, quorate, forced] = await Promise.all([
    queryAttributes(attributeName('node_state', resource)),
    oldPrimaryAttribute.query(resource),
    hasQuorum(),
    readForcedBoot(paths),
  ]);
  // A node that has lost its sync address may still have run the guest.
  const others = [...peers, ...states.keys()].filter((node) => node !== me);
  return {
    ...{ resource, me, replaced, quorate, allow_unfenced },
    is_forced: isForced(forced, durable),
    old_primary: old.get(me),
    peers: new Map(others.map((peer) => [peer, parseNodeState(states.get(peer))])),
    // This node's own attribute proves that the query worked.
    cluster: states.has(me) ? cluster : undefined,
  };
}
