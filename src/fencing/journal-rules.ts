// When a failover journal may be written to the shared disks. Pure.
import type { NodeStates } from '../state/attribute.js';
import type { Evidence } from './evidence.js';
import { mayHaveCopy } from './peer-state.js';

/** Whether the old primary of a guest that runs on a journal can no longer write to the shared disks. */
export function mayMergeJournal(evidence: Evidence): boolean {
  const { cluster, quorate, holder, peers } = evidence;
  if (cluster?.dc === undefined || !quorate || !cluster.quorate) return false;
  return !(holder === undefined ? peers : [holder]).some((peer) => mayHaveCopy(peer, evidence, cluster));
}

/**
 * Judges a journal that a crash or a stop has left. A node must start a later generation before it writes to the disks.
 * @param replaced the generation of the old primary
 * @returns `unproven` if a peer is absent, or the old primary has lost its state
 */
export function judgeJournal(replaced: number, peers: NodeStates): 'current' | 'superseded' | 'unproven' {
  const generations = [...peers.values()].map((state) => state?.generation);
  if (generations.some((generation = 0) => generation > replaced)) return 'superseded';
  return generations.includes(replaced) && !generations.includes(undefined) ? 'current' : 'unproven';
}
