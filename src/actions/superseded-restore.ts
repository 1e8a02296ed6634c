// Lets a node start again after its interrupted restore has been replaced by newer data on another node.
import { attributeName } from '../common/node-attributes.js';
import type { ResourcePaths } from '../common/paths.js';
import { deletePrivateAttribute, queryAttributes } from '../pacemaker/tools.js';
import { parseNodeState, type NodeStates } from '../state/attribute.js';
import { BITMAP_SUFFIX, disksWithFile, markInvalidated } from '../state/disk-copies.js';
import { DurableStore } from '../state/durable-state.js';
import { PERMIT_SUFFIX } from '../state/overwrite-permit.js';
import {
  clearRestoreMarker,
  readUnfinishedRestore,
  type UnfinishedRestore,
} from '../state/restore-marker.js';

export interface SupersedingEvidence {
  readonly me: string;
  readonly restore: Pick<UnfinishedRestore, 'generation' | 'is_running'>;
  /** The generation in the local state.json. */
  readonly generation: number;
  readonly peers: NodeStates;
  /** The nodes with an unfinished resync or restore. */
  readonly inconsistent: ReadonlySet<string>;
}

/** Finds the node that runs the guest, or that has completed a restore or a boot since the interruption. Pure. */
export function supersedingNode(evidence: SupersedingEvidence): string | undefined {
  const { me, restore, generation, peers, inconsistent } = evidence;
  if (restore.is_running) return undefined;
  // The restore took the next free generation. A peer reaches it too if the restore ended before it could claim it.
  const least = restore.generation ?? generation + 1;
  return [...peers].find(
    ([peer, state]) =>
      state !== undefined &&
      !inconsistent.has(peer) &&
      (state.role === 'primary' || (state.generation >= least && state.owner !== me)),
  )?.[0];
}

/** Discards a superseded restore. Its replicated disks then receive a full copy. */
export async function dropSupersededRestore(paths: ResourcePaths, engine: string, me: string): Promise<void> {
  const restore = await readUnfinishedRestore(paths);
  if (!restore) return;
  const store = new DurableStore(paths);
  const durable = await store.load();
  // A restoring node publishes its inconsistency before its state, so read them in the opposite order.
  const states = [...(await queryAttributes(attributeName('node_state', paths.resource)))];
  const inconsistent = new Set(
    (await queryAttributes(attributeName('inconsistency', paths.resource))).keys(),
  );
  const peers = new Map(
    states.filter(([node]) => node !== me).map(([node, text]) => [node, parseNodeState(text)]),
  );
  const owner = supersedingNode({ me, restore, generation: durable?.generation ?? 0, peers, inconsistent });
  if (owner === undefined) return;
  const disks = await disksWithFile(paths, BITMAP_SUFFIX, PERMIT_SUFFIX);
  for (const disk of disks) await markInvalidated(paths, engine, disk);
  if (durable) await store.write({ ...durable, generation: 0, owner, sync: 'none' });
  await clearRestoreMarker(paths);
  // The supervisor maintains the attribute only for replicated disks.
  if (disks.length === 0) await deletePrivateAttribute(attributeName('inconsistency', paths.resource), me);
}
