// What a node does with a failover journal that has outlived its guest. Pure. See native/tests/cluster_model/journal.
import { limits } from '../common/limits.js';
import { ignoreEarlierFencing, type ClusterView } from '../pacemaker/cluster-view.js';
import { manualConfirmation } from '../pacemaker/obstacles.js';
import type { NodeStates } from '../state/attribute.js';
import type { OldPrimary } from '../state/journal-attributes.js';
import { judgeJournal } from './journal-rules.js';
import { whyNotPromoted } from './proof.js';

export interface RecoveryEvidence {
  readonly resource: string;
  readonly me: string;
  /** The generation of the old primary. */
  readonly replaced: number;
  readonly is_forced: boolean;
  readonly old_primary: OldPrimary | undefined;
  readonly peers: NodeStates;
  /** Undefined if a query has failed. */
  readonly cluster: ClusterView | undefined;
  readonly quorate: boolean;
  readonly allow_unfenced: boolean;
}

export type Recovery =
  | { readonly kind: 'merge' | 'discard' }
  | { readonly kind: 'wait'; readonly reason: string; readonly next_step: string };

const wait = (reason: string, next_step: string): Recovery => ({ kind: 'wait', reason, next_step });

export function decideRecovery(evidence: RecoveryEvidence): Recovery {
  const { resource, me, replaced, peers, cluster, is_forced, old_primary } = evidence;
  if (cluster?.dc === undefined || !evidence.quorate || !cluster.quorate)
    return wait(`${me} has no quorum, or the cluster does not answer`, 'start the cluster on all nodes');
  const verdict = judgeJournal(replaced, peers);
  if (verdict === 'superseded') return { kind: 'discard' };
  // While this node is a member, the guest cannot continue elsewhere unnoticed.
  const hasStayed = old_primary?.generation === replaced && peers.has(old_primary.node);
  const view = hasStayed
    ? ignoreEarlierFencing(cluster, old_primary.node, old_primary.heard_ms - limits.fencing_record_slack_ms)
    : cluster;
  const writer = findWriter(evidence, view);
  if (writer) return writer;
  // A frozen old primary claims the next generation before it knows whether it may start it.
  const { owner = me, generation = 0 } = cluster.constraint ?? {};
  const isClaimed = cluster.constraint === null || (owner !== me && generation > replaced + 1);
  // An old primary that has lost its state may have restored the disks before.
  const isUnchanged = hasStayed && (peers.get(old_primary.node)?.generation ?? replaced) === replaced;
  if (!isClaimed && (verdict === 'current' || isUnchanged || is_forced)) return { kind: 'merge' };
  return wait(
    'another node may have written to the disks since the failover',
    `start all nodes; if that is impossible or does not help, run on ${me}: kemari force-boot ${resource} --dry-run`,
  );
}

/** Waits for a peer that may have the guest in memory. */
function findWriter(evidence: RecoveryEvidence, cluster: ClusterView): Recovery | undefined {
  for (const [peer, state] of evidence.peers) {
    const proof = whyNotPromoted(cluster, peer, evidence.allow_unfenced);
    const isEmpty = state ? state.role === 'secondary' || state.role === 'stopped' : proof === 'fenced';
    if (proof !== undefined && isEmpty) continue;
    return cluster.nodes.get(peer)?.membership === 'online'
      ? wait(
          `${peer} has not reported that its guest is gone`,
          `if this lasts, run: pcs resource refresh ${evidence.resource}`,
        )
      : wait(
          `the merge waits for the fencing of ${peer}`,
          `start ${peer}, or repair its fencing; otherwise, ${manualConfirmation([peer])}`,
        );
  }
  return undefined;
}
