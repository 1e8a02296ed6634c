import { findRollback, type Rollback } from '../../fencing/promotion/rollback.js';
import type { NodeStates } from '../../state/attribute.js';
import type { DurableState } from '../../state/durable-state.js';
import { readSyncPoints } from '../../state/sync-points.js';
import type { SupervisorParts } from '../cluster/parts.js';
import { syncPointsAttribute } from './attributes.js';

/** Publishes the sync points of an empty instance, and compares them with those of the peers. Never throws. */
export async function queryRollback(
  parts: SupervisorParts,
  durable: DurableState,
  peer_disks: NodeStates,
): Promise<Rollback | undefined> {
  const { launch, paths, store, attributes, cluster } = parts;
  const own = await readSyncPoints(paths);
  if (!own) {
    withdrawSyncPoints(parts);
    return undefined;
  }
  store.update({ sync_points: JSON.stringify(own) });
  // A peer takes a node state without points as a node that has none.
  await attributes.settle(['sync_points']);
  const published = syncPointsAttribute.parse(await cluster.attribute('sync_points'));
  const points = new Map([...published, [launch.node, own]]);
  return findRollback({ me: launch.node, durable, peer_disks, points });
}

/** The points advance while a node has the guest, so the published ones would soon look like a rollback. */
export function withdrawSyncPoints({ launch, store }: SupervisorParts): void {
  if (launch.copies !== 'none' || store.model.sync_points !== undefined) store.update({ sync_points: null });
}
