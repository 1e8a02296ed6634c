// Orders two nodes' disks if the records of one have gone back in time. Generations cannot do that: a snapshot may be from
// the present generation, and a node that boots from a snapshot counts its generations a second time. Pure.
import { eraOf } from '../../common/era.js';
import type { NodeState, NodeStates } from '../../state/attribute.js';
import type { SyncPoints } from '../../state/sync-points.js';

/** The node `behind` lacks writes that it once shared with the node `ahead`. It must not boot the guest. */
export interface Rollback {
  readonly behind: string;
  readonly ahead: string;
  /** `behind` may also have later writes that `ahead` lacks, so neither boots the guest until the operator chooses. */
  readonly needs_choice: boolean;
}

type History = Pick<NodeState, 'generation' | 'owner' | 'sync'>;

export interface RollbackEvidence {
  readonly me: string;
  readonly durable: History;
  readonly peer_disks: NodeStates;
  /** The points of all nodes that have some, including this one. */
  readonly points: ReadonlyMap<string, SyncPoints>;
}

interface Copy extends History, SyncPoints {
  readonly node: string;
}

/** Finds a rollback that concerns this node. */
export function findRollback({ me, durable, peer_disks, points }: RollbackEvidence): Rollback | undefined {
  const copyOf = (node: string, history: History | undefined): Copy | undefined => {
    const found = points.get(node);
    return history && found && { node, ...history, ...found };
  };
  const own = copyOf(me, durable);
  const isPair = peer_disks.size === 1;
  for (const [node, state] of peer_disks) {
    const peer = copyOf(node, state);
    const rollback = own && peer && (compare(own, peer, isPair) ?? compare(peer, own, isPair));
    if (rollback) return rollback;
  }
  return undefined;
}

function compare(behind: Copy, ahead: Copy, isPair: boolean): Rollback | undefined {
  // The operator has chosen in a forced boot.
  if (eraOf(behind.generation) !== eraOf(ahead.generation)) return undefined;
  const lacksWrites = behind.disks.some(({ name, own }) =>
    ahead.disks.some((other) => other.name === name && own < other.common),
  );
  if (!lacksWrites) return undefined;
  const hasRunSince =
    behind.generation > ahead.generation || ahead.disks.every(({ common }) => behind.began_ms > common);
  const wasPrimary = isPair || ahead.owner === behind.node;
  // Any other node is a spare, which may simply have been away.
  if (!hasRunSince && !wasPrimary && behind.generation < ahead.generation) return undefined;
  // The guest has continued without an outdated copy. Its images may have survived the rollback of the records.
  const needs_choice = hasRunSince || (wasPrimary && ahead.sync === 'outdated');
  return { behind: behind.node, ahead: ahead.node, needs_choice };
}
