// voting-nodes.json: the cluster nodes that had no Kemari at a time when they could not have the guest's newest disks.
// Such a node only votes. It gets no disks later without publishing its state, which removes it from the record.
import { join } from 'node:path';
import * as v from 'valibot';
import { removeDurably, writeDurably } from '../common/durable-file.js';
import type { ResourcePaths } from '../common/paths.js';
import type { NodeStates } from './attribute.js';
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

/**
 * Leaves out the voting-only nodes, unless they have published a state since. A VM needs two nodes, so its only peer
 * always counts. Pure.
 */
export function withoutVotingNodes(peers: NodeStates, voting: readonly string[]): NodeStates {
  if (peers.size < 2) return peers;
  return new Map([...peers].filter(([node, state]) => state !== undefined || !voting.includes(node)));
}
