// voting-nodes.json: the cluster nodes that had no Kemari at a time when they could not have the guest's newest disks.
// Such a node only votes. It gets no disks later without publishing its state, which removes it from the record.
// Only a running supervisor sees that state, so the record of a stopped or offline node can be stale.
import { join } from 'node:path';
import * as v from 'valibot';
import { removeDurably, writeDurably } from '../common/durable-file.js';
import type { ResourcePaths } from '../common/paths.js';
import type { NodeState, NodeStates } from './attribute.js';
import type { DurableState } from './durable-state.js';
import { readRecord } from './read-record.js';

const votingRecord = v.object({ nodes: v.array(v.string()) });

function recordPath({ state_dir }: ResourcePaths): string {
  return join(state_dir, 'voting-nodes.json');
}

/** A missing or damaged record is empty, so that a cold boot waits for all nodes. */
export async function readVotingNodes(paths: ResourcePaths): Promise<readonly string[]> {
  return (await readRecord(recordPath(paths), votingRecord))?.nodes ?? [];
}

/** @throws if the state directory is not writable. The previous record is then removed, if that is possible. */
export async function writeVotingNodes(paths: ResourcePaths, nodes: readonly string[]): Promise<void> {
  try {
    await writeDurably(recordPath(paths), `${JSON.stringify({ nodes })}\n`, 0o600);
  } catch (error) {
    await removeDurably(recordPath(paths));
    throw error;
  }
}

/** The part of the local state.json that dates the record. */
type History = Pick<DurableState, 'generation' | 'owner' | 'sync'>;

/**
 * Leaves out the voting-only nodes, unless they have published a state since or the record may be stale. A VM needs
 * two nodes, so its only peer always counts. Pure.
 * @param local undefined if this node has no usable state.json
 */
export function withoutVotingNodes(
  peers: NodeStates,
  voting: readonly string[],
  me: string,
  local: History | undefined,
): NodeStates {
  if (peers.size < 2 || (local && mayHaveLostPartner(me, local, peers))) return peers;
  return new Map([...peers].filter(([node, state]) => state !== undefined || !voting.includes(node)));
}

/**
 * Whether the node that this node last paired with may have lost its state. That partner may have replicated to a
 * voting-only node in a later generation, and no other node would report that generation.
 */
function mayHaveLostPartner(me: string, { generation, owner, sync }: History, peers: NodeStates): boolean {
  const known = [...peers.values()].filter((one) => one !== undefined);
  // The newer node decides on the boot, with its own record.
  if (generation === 0 || known.some((one) => one.generation > generation)) return false;
  if (owner !== me) {
    // The partner is the owner. If it is only absent, a cold boot waits for it.
    if (owner === null || !peers.has(owner)) return true;
    return (peers.get(owner)?.generation ?? generation) < generation;
  }
  const ranLast = sync === 'solo' || sync === 'clean';
  if (ranLast || known.some((one) => one.generation === generation)) return false;
  // A primary does not record its partner, so any peer without a history may be that node.
  const stateless = known.filter((one) => one.generation === 0);
  return stateless.length > 0 && !stateless.some((one) => isResyncTarget(one, me));
}

/**
 * Whether a peer without a history awaits a resync from this node, or has received part of one. Its instance would
 * otherwise report its replicated disks as `blank` or `unknown`. If another node was the source of that resync, its
 * fencing constraint forbids the boot.
 */
function isResyncTarget({ owner, sync, role }: NodeState, me: string): boolean {
  return owner === me || (sync === 'none' && role === 'secondary');
}
