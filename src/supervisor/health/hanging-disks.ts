// Decides whether failing disks move the guest. The supervisor decides, because only it knows whether Pacemaker would promote
// the replica.
//
// A failed read of a replicated disk causes a failover, and the engine delays the error so that no checkpoint contains it.
// Reading the block from the peer would keep the guest on a failing disk, and would need a read service on the sync link.
import { limits } from '../../common/limits.js';
import { isReplicaNetworkProblem, parseCause } from '../../common/reason-code.js';
import type { EngineStatus } from '../../engine/messages.js';
import { READY_SCORE } from '../../fencing/promotion/score.js';
import { promotionObstacle } from '../../pacemaker/obstacles.js';
import { BANNED } from '../model/score-attribute.js';
import { parseCondition } from '../model/condition.js';
import type { ReadingParts } from '../cluster/parts.js';

/** Whether disk I/O is stalled. An I/O error is a response, so it does not count. */
export function disksHang({
  role,
  disks_wait_ms,
  disks_refuse,
}: Pick<EngineStatus, 'role' | 'disks_wait_ms' | 'disks_refuse'>): boolean {
  return role === 'primary' && !disks_refuse && disks_wait_ms >= limits.disk_stall_ms;
}

/** Whether the other copy of a replicated disk could still hide a failed read from the guest. */
export function readAwaitsFailover(engine: Pick<EngineStatus, 'state' | 'disks_unreadable'>): boolean {
  return engine.disks_unreadable && engine.state === 'protected';
}

/** A replica that refuses moves because of its network lifts that ban for a failover. It reports any other problem first. */
async function readyPeer({ launch, cluster }: ReadingParts): Promise<string | undefined> {
  for (const [node, score] of await cluster.attribute('score')) {
    if (node === launch.node) continue;
    if (Number(score) >= READY_SCORE) return node;
    if (score !== BANNED) continue;
    const condition = parseCondition((await cluster.attribute('protection')).get(node));
    if (condition?.name !== 'unready') continue;
    const cause = parseCause((await cluster.attribute('cause')).get(node));
    if (isReplicaNetworkProblem(cause)) return node;
  }
  return undefined;
}

/**
 * Returns a failover target if the local disks have hung or failed for too long, or if a read of a replicated disk has
 * failed. The target must have a replica and report that it reaches the disks. Without such a node the fault is probably in
 * the storage, and the guest waits.
 */
export async function diskFailoverTarget(
  parts: ReadingParts,
  engine: Pick<EngineStatus, 'state' | 'disks_wait_ms' | 'disks_refuse' | 'disks_unreadable'>,
): Promise<string | undefined> {
  const { state, disks_wait_ms, disks_refuse } = engine;
  // An unprotected guest has no replica.
  if (state !== 'protected' && state !== 'frozen') return undefined;
  const isStuck = disks_wait_ms >= (disks_refuse ? limits.disk_errors_ms : limits.guest_disks_ms);
  if (!isStuck && !readAwaitsFailover(engine)) return undefined;
  const target = await readyPeer(parts);
  if (isStuck || target === undefined) return target;
  // A guest survives a read error, so it must not end unless its replica takes over.
  return promotionObstacle(await parts.cluster.status(0), parts.launch.resource, target) ? undefined : target;
}
