import { quote } from '../common/error.js';
import { printable } from '../common/printable.js';
import type { FencingRecord } from '../pacemaker/fencing-history.js';
import type { NodeView } from '../pacemaker/cluster-view.js';
import { whyNoCib, type Decision, type SoloProof } from './decide.js';
import type { HotClearance } from './promotion/clearance.js';
import type { Evidence } from './evidence.js';
import { downReason } from './proof.js';

export const PROOFS: Readonly<Record<SoloProof, string>> = {
  farewell: 'the peer outdated its replica when it stopped',
  said: 'the peer acknowledged the outdate request',
  fenced: 'the peer is fenced',
  stopped: 'the peer has stopped the resource',
  witness: 'the witness has lost the peer and granted the guest to this node',
  link: 'both nodes have lost the sync link, and the witness has granted the guest to this node',
};

/** Formats the evidence for the operator, one fact per line. Pure. */
export function explainEvidence(evidence: Evidence, fencings: ReadonlyMap<string, FencingRecord>): string[] {
  const { me, engine, durable, quorate, cluster, requests, acks, peers, holder, outdate_notice } = evidence;
  const lines = [
    engine
      ? `engine on ${me}: ${engine.role}, ${engine.state}, generation ${engine.generation}, ${engine.connected ? 'connected to the other node' : `without a link for ${Math.round(engine.link_down_ms / 1000)} s`}`
      : `engine on ${me}: dead`,
    `state.json on ${me}: generation ${durable.generation}, owner ${durable.owner ?? 'none'}${durable.outdated_through > 0 ? `, outdated through generation ${durable.outdated_through}` : ''}${durable.writable ? '' : ', not writable'}`,
    `quorum on ${me}: ${quorate ? 'yes' : 'no'}`,
  ];
  if (evidence.witness)
    lines.push(
      `witness: ${me} needs its grant, or the consent of ${evidence.witness.peer}, to start a generation`,
    );
  if (!cluster) return [...lines, `cluster: no answer (${whyNoCib(evidence)})`];
  const { constraint } = cluster;
  lines.push(
    `cluster: DC ${cluster.dc ?? 'none'}, ${cluster.quorate ? 'with' : 'without'} quorum, fencing is ${cluster.fencing ? 'on' : 'off'}`,
    constraint
      ? `fencing constraint: ${constraint.owner}, generation ${constraint.generation}${constraint.engine_id === engine?.engine_id ? ' (ours)' : ''}`
      : `fencing constraint: ${constraint === null ? 'malformed' : 'none'}`,
  );
  // In other states, `holder` is the former secondary or the current primary.
  const isCopied = engine?.state === 'protected' || engine?.state === 'frozen';
  for (const peer of peers) {
    const gone = downReason(cluster, peer, evidence.allow_unfenced);
    const value = acks.get(peer);
    const acknowledged =
      value &&
      `marked outdated through generation ${value.through}${value.engine_id === engine?.engine_id ? '' : ', for another engine'}`;
    lines.push(
      `${peer}${isCopied && peer === holder ? ' (has the replica)' : ''}: ${describeNode(peer, cluster.nodes.get(peer))}${gone ? `: confirmed down (${gone})` : ', not confirmed down'}${describeFencingHistory(fencings.get(peer))}${acknowledged === undefined ? '' : `; ${acknowledged}`}${requests.has(peer) ? '; sent an outdate request' : ''}`,
    );
  }
  if (requests.has(me)) lines.push(`${me} sent an outdate request to its peers`);
  if (outdate_notice !== undefined) lines.push(`the peer stopped cleanly in generation ${outdate_notice}`);
  return lines;
}

function describeFencingHistory(record: FencingRecord | undefined): string {
  if (!record) return '';
  const { before } = record;
  const earlier = before?.status === 'failed' ? `; previous attempt, ${describeFencing(before)}` : '';
  return `; its last fencing, ${describeFencing(record)}${earlier}`;
}

function describeFencing({ status, action, completed, reason }: FencingRecord): string {
  const value = { success: 'succeeded', failed: 'failed', pending: 'is pending' }[status];
  const at = completed === undefined ? '' : ` at ${printable(completed)}`;
  const why = reason === undefined || reason === '' ? '' : ` (${printable(quote(reason))})`;
  return `${printable(action)}, ${value}${at}${why}`;
}

function describeNode(name: string, view: NodeView | undefined): string {
  if (!view) return 'unknown to the cluster';
  const membership = {
    online: 'online',
    fenced: 'fenced',
    unconfirmed: `offline, with no record of fencing (pcs stonith fence ${name}, or stonith_admin --confirm ${name} if it is off)`,
    left: 'shut down cleanly',
    unclear: 'lost, or joining, and not fenced',
  }[view.membership];
  const role = view.role === 'unknown' ? ', no resource history' : `, the resource there is ${view.role}`;
  return `${membership}${view.membership === 'online' ? role : ''}${view.maintenance ? ', in maintenance' : ''}`;
}

/** Formats a promotion decision for the operator. Pure. */
export function explainPromotion(me: string, promotion: HotClearance): string {
  switch (promotion.kind) {
    case 'allow':
    case 'replace-constraint':
      return `${me} may be promoted, into generation ${promotion.kind === 'allow' ? promotion.generation : promotion.constraint.generation}`;
    case 'retry':
      return `${me} may not be promoted yet: ${promotion.reason}`;
    case 'refuse':
      return `${me} may not be promoted: ${promotion.reason}`;
  }
}

/** Formats the next fencing step for the operator. Pure. */
export function explainDecision(decision: Decision): string {
  switch (decision.kind) {
    case 'nothing':
      return 'no action is needed';
    case 'wait':
      return `wait: ${decision.reason}`;
    case 'place-constraint':
      return `create the fencing constraint for generation ${decision.constraint.generation}`;
    case 'replace-constraint':
      return `replace the stale fencing constraint of ${decision.stale.owner} (generation ${decision.stale.generation}) with one for generation ${decision.constraint.generation}`;
    case 'take-over-constraint':
      return `take over the fencing constraint of ${decision.stale.owner}, which was fenced before it outdated this replica`;
    case 'remove-constraint':
      return `remove the obsolete fencing constraint of ${decision.constraint.owner}`;
    case 'request-outdate':
      return `ask the peer to mark its replica outdated through generation ${decision.request.through}`;
    case 'withdraw-request':
      return 'withdraw the obsolete outdate request';
    case 'close-link':
      return 'close the sync link, because of protect=false';
    case 'acknowledge-outdate':
      return `mark the local replica outdated through generation ${decision.token.through}, then acknowledge the request`;
    case 'discard-replica':
      return `discard the local replica, because ${decision.successor} has started a later generation`;
    case 'enter-solo':
      return `run unprotected in generation ${decision.generation} (${PROOFS[decision.proof]})`;
    case 'give-up':
      return `kill the local guest: ${decision.reason}`;
  }
}
