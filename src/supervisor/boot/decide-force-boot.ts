// The checks of `kemari force-boot`, and what it may lose. Pure.
import { eraOf, startEra } from '../../common/era.js';
import type { StoreSummaries } from '../../common/store-summary.js';
import { fingerprintOf, type Candidate } from '../../config/candidate.js';
import { judgeJournal } from '../../fencing/journal-rules.js';
import { describeStoreLosses } from '../../fencing/promotion/device-stores.js';
import { downReason, whyFencingIsUnreliable } from '../../fencing/proof.js';
import type { ClusterView } from '../../pacemaker/cluster-view.js';
import { CONSTRAINT_REMEDY, isRestoring } from '../../pacemaker/fencing-constraint.js';
import type { NodeState } from '../../state/attribute.js';
import type { DurableState } from '../../state/durable-state.js';
import { isNew } from '../../state/durable-transition.js';
import { knownEras, type ForcedBoot } from '../../state/forced-boot.js';
import { describeCandidates } from './advise.js';
import { covers, isFirstStart, type FirstStartEvidence } from './decide-first-start.js';
import { includesGeneration } from './decide-rejoin.js';

export interface ForceEvidence extends FirstStartEvidence, StoreSummaries {
  readonly resource: string;
  readonly durable: DurableState;
  /** What the local instance holds. `other` covers a guest, a replica and a failed engine. */
  readonly local: 'stopped' | 'empty' | 'other';
  readonly is_inconsistent: boolean;
  /** A local disk was replaced, so it may have none of the guest's writes. */
  readonly is_replaced?: boolean;
  /** This node or one of its disks has gone back in time, so its generation does not show which writes it has. */
  readonly is_behind?: boolean;
  /** The VM has writable disks of these kinds, not counting the UEFI variables. */
  readonly has_replicated: boolean;
  readonly has_shared: boolean;
  /** With flush=memory, the secondary's disks may lack the last acknowledged epoch. */
  readonly is_flush_strict: boolean;
  readonly allow_unfenced: boolean;
  /** The path of the failover journal, if this node has one or the parameters allow one. */
  readonly journal_path?: string | undefined;
  readonly cluster: ClusterView;
  /** The online peers on which Pacemaker never runs the resource agent. */
  readonly without_agent?: readonly string[];
  /** The record of an earlier forced boot on this node. */
  readonly earlier: ForcedBoot | undefined;
  readonly now_ms: number;
}

export type ForceDecision =
  | { readonly kind: 'refuse'; readonly reason: string }
  | {
      readonly kind: 'allow';
      readonly record: ForcedBoot;
      /** The peers whose state is unknown. */
      readonly absent: readonly string[];
      /** What the boot may lose, one sentence each. */
      readonly losses: readonly string[];
      /** Another node has written to the disks after this node's failover journal. */
      readonly discards_journal: boolean;
    };

export function decideForceBoot(evidence: ForceEvidence): ForceDecision {
  const { resource, me, durable, peer_disks, candidates, cluster } = evidence;
  const reason = localObstacle(evidence) ?? clusterObstacle(evidence) ?? peerObstacle(evidence);
  if (reason !== undefined) return { kind: 'refuse', reason };
  const absent = [...peer_disks].flatMap(([peer, state]) => (state ? [] : [peer]));
  const known = [...peer_disks.values()].map((state) => state?.generation ?? 0);
  const generations = [durable.generation, cluster.constraint?.generation ?? 0, ...known];
  const newest = Math.max(...generations);
  const isFirst = isFirstStart(evidence);
  // A choice among the known candidates of a first start leaves no history that could diverge.
  const generation = isFirst && absent.length === 0 ? newest + 1 : startEra(newest, evidence.now_ms);
  if (generation === undefined)
    return {
      kind: 'refuse',
      reason: `generation ${newest} of ${resource} is too high: ${CONSTRAINT_REMEDY}`,
    };
  const rejected = [...candidates].filter(([node]) => isFirst && peer_disks.get(node) !== undefined);
  const record = {
    generation,
    includes: includedGenerations(evidence),
    discards: Object.fromEntries(rejected.map(([node, disks]) => [node, fingerprintOf(disks)])),
    known_eras: knownEras(generations, evidence.earlier),
  };
  const own = candidates.get(me) ?? [];
  const losses = [...peer_disks].flatMap(([peer, state]) => {
    const other = isFirst && state ? candidates.get(peer) : undefined;
    if (other) return covers(own, other) ? [] : [describeRejected(evidence, peer, other)];
    return describeLoss(evidence, record, peer, state) ?? [];
  });
  const discards_journal = isJournalSuperseded(evidence);
  return {
    kind: 'allow',
    record,
    absent,
    losses: [...losses, ...describeStoreLosses(evidence), ...describeJournal(evidence, absent)],
    discards_journal,
  };
}

function isJournalSuperseded({ me, durable: { journal }, peer_disks, cluster }: ForceEvidence): boolean {
  if (journal === undefined) return false;
  const { owner = me, generation = 0 } = cluster.constraint ?? {};
  // A frozen old primary claims the next generation before it knows whether it may start it.
  return judgeJournal(journal, peer_disks) === 'superseded' || (owner !== me && generation > journal + 1);
}

function describeJournal(evidence: ForceEvidence, absent: readonly string[]): string[] {
  const { me, durable, journal_path } = evidence;
  if (isJournalSuperseded(evidence))
    return [
      `Another node has run the guest since. The guest loses the writes in the failover journal on ${me}.`,
    ];
  if (journal_path === undefined || absent.length === 0) return [];
  const nodes = absent.join(' or ');
  return [
    durable.journal === undefined
      ? `If ${nodes} failed during a failover, the guest loses the confirmed writes in the failover journal there.`
      : `${me} merges the failover journal, so the guest loses no write. That corrupts the disks if the guest has run on ${nodes} since: only in that case, delete ${journal_path} first.`,
  ];
}

function localObstacle({ resource, me, local, is_inconsistent }: ForceEvidence): string | undefined {
  if (local === 'other')
    return `the instance of ${resource} on ${me} is starting, has a guest or a replica, or has failed: see kemari status ${resource}`;
  if (!is_inconsistent) return undefined;
  return `a disk of ${resource} on ${me} is inconsistent: use another node's copy, or restore a backup`;
}

function clusterObstacle({ resource, me, cluster, has_shared }: ForceEvidence): string | undefined {
  const { constraint } = cluster;
  if (!cluster.quorate)
    return `${me} has no quorum: start the other nodes, or only if they are powered off, run: pcs quorum unblock`;
  if (constraint === null) return `the fencing constraint of ${resource} is malformed: ${CONSTRAINT_REMEDY}`;
  if (constraint && isRestoring(constraint) && has_shared)
    return `a restore on ${constraint.owner} has left the shared disks of ${resource} inconsistent: repeat kemari restore`;
  return undefined;
}

function peerObstacle(evidence: ForceEvidence): string | undefined {
  const { resource, me, peer_disks, candidates, cluster, allow_unfenced } = evidence;
  if (peer_disks.size === 0)
    return `${resource} cannot start while only ${me} has a sync address: add a second node to the cluster first`;
  for (const [peer, state] of peer_disks) {
    if (state?.role === 'primary') return `${peer} runs the guest of ${resource}: there is nothing to force`;
    if (state?.role === 'replica')
      return `${peer} has a complete replica of ${resource}, which a boot would discard: run on ${peer}: kemari fence-peer ${resource} --dry-run`;
    const ranLast = state?.owner === peer && state.generation > evidence.durable.generation;
    if (ranLast && evidence.journal_path !== undefined && (state.sync === 'solo' || state.sync === 'clean'))
      return `${peer} ran the guest last, and may have a failover journal with its last writes: run this command on ${peer}`;
    const { membership, role } = cluster.nodes.get(peer) ?? {};
    const isIdle = state !== undefined && membership === 'online' && role === 'unpromoted';
    const hasNoAgent = state === undefined && evidence.without_agent?.includes(peer) === true;
    if (isIdle || hasNoAgent || downReason(cluster, peer, allow_unfenced)) continue;
    if (membership === 'online')
      return `the state of ${resource} on ${peer} is not settled: run crm_resource --wait, then try again`;
    const unfenced = whyFencingIsUnreliable(cluster, allow_unfenced);
    if (unfenced !== undefined) return `${peer} may still run the guest, and ${unfenced}`;
    return `${peer} is not fenced: run pcs stonith fence ${peer}, or only if it is powered off, run: stonith_admin --confirm ${peer}`;
  }
  const isBlank = (disks: Candidate) => disks.every(({ is_blank }) => is_blank);
  const own = candidates.get(me);
  const [withData] = [...candidates].find(([, disks]) => !isBlank(disks)) ?? [];
  if (isFirstStart(evidence) && own && isBlank(own) && withData !== undefined)
    return `the disks of ${resource} on ${me} are blank, but ${withData} has data: run this command on ${withData}`;
  return undefined;
}

/** A peer's disks may be overwritten unasked only if they could not have barred an ordinary cold boot here. */
function includedGenerations({
  me,
  durable,
  earlier,
  is_flush_strict,
  is_replaced,
  is_behind,
}: ForceEvidence): number[] {
  if (isNew(durable) || durable.generation === 0 || is_replaced || is_behind) return [];
  const hasAllWrites = durable.owner === me ? durable.sync !== 'outdated' : is_flush_strict;
  const inherited =
    earlier && eraOf(earlier.generation) === eraOf(durable.generation) ? earlier.includes : [];
  return [...inherited, durable.generation - (hasAllWrites ? 0 : 1)];
}

function describeRejected({ has_replicated }: ForceEvidence, peer: string, disks: Candidate): string {
  const when = has_replicated ? 'The initial sync' : 'With disk_mode=replicated, the initial sync';
  return `${describeCandidates(new Map([[peer, disks]]))}. ${when} overwrites this data.`;
}

function describeLoss(
  { resource, me, cluster, has_replicated, is_flush_strict, journal_path }: ForceEvidence,
  record: ForcedBoot,
  peer: string,
  state: NodeState | undefined,
): string | undefined {
  const strict = journal_path === undefined ? ' Shared disks lose nothing.' : '';
  const shared = is_flush_strict
    ? strict
    : ' With flush=memory, shared disks may lack the last acknowledged writes.';
  if (!has_replicated) return state ? undefined : `Any guest memory on ${peer} is lost.${shared}`;
  const kept = `keeps its disks until you run kemari invalidate ${resource} there`;
  if (state) {
    const hasData = state.sync !== 'none' && state.sync !== 'blank';
    const isIncluded = state.sync !== 'unknown' && includesGeneration(record, state.generation);
    return hasData && !isIncluded
      ? `${peer} may have writes that ${me} lacks. The guest loses them, and ${peer} ${kept}.`
      : undefined;
  }
  const { constraint } = cluster;
  const isNewer = constraint?.owner === peer && !includesGeneration(record, constraint.generation);
  const fact = isNewer
    ? `${peer} has run the guest without ${me}. The guest loses all writes of that time`
    : `If ${peer} has run the guest without ${me}, the guest loses all writes of that time`;
  return `${fact}, and ${peer} ${kept}.`;
}
