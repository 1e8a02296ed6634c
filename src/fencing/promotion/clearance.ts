// The second stage of a promotion: verifies in the cluster state that no other node runs the guest or has a later one.
import {
  CONSTRAINT_REMEDY,
  isRestoring,
  sameConstraint,
  type FencingConstraint,
} from '../../pacemaker/fencing-constraint.js';
import type { ClusterView } from '../../pacemaker/cluster-view.js';
import { manualConfirmation } from '../../pacemaker/obstacles.js';
import {
  isComplete,
  isOwn,
  mayTakeOver,
  whyNoCib,
  whyNoQuorum,
  type Decision,
  type Replacement,
} from '../decide.js';
import { mayRunOn } from '../peer-state.js';
import type { Evidence } from '../evidence.js';
import { whyFencingIsUnreliable, whyNotPromoted } from '../proof.js';
import { grantHolder, replaceableFencing } from '../witness-rules.js';

/** What a promotion waits for: proof that `node` runs no guest, or the witness's grant in spite of `node`. */
export interface Blocker {
  readonly node: string;
  readonly cause: 'fencing' | 'witness';
}

export type HotClearance =
  /** `unfenced`: the primary is not fenced yet. The promotion needs the witness's grant instead. */
  | { readonly kind: 'allow'; readonly generation: number; readonly unfenced?: string }
  /** A stale constraint would ban the promoted guest. The caller replaces it and decides again. */
  | ({ readonly kind: 'replace-constraint' } & Replacement)
  /** A temporary obstacle. A failed promote makes Pacemaker stop what may be the last live copy. */
  | { readonly kind: 'retry'; readonly reason: string; readonly blocker?: Blocker }
  | { readonly kind: 'refuse'; readonly reason: string };

type Obstacle = Extract<HotClearance, { readonly reason: string }>;

export type ColdClearance =
  | { readonly kind: 'allow' }
  /** If two nodes race to boot the guest, the first constraint wins. Node attributes propagate too slowly for this. */
  | Extract<Decision, { readonly kind: 'place-constraint' }>
  | ({ readonly kind: 'replace-constraint' } & Replacement)
  | Obstacle;

/**
 * Finds a peer that may still run the guest. Checks `nodes` and every peer that reports a running guest. Without
 * reliable fencing it checks all peers, and only an online node can prove that it runs no guest.
 */
function runningElsewhere(
  nodes: readonly string[],
  evidence: Evidence,
  cluster: ClusterView,
  resource: string,
  except?: string,
): Obstacle | undefined {
  const unfenced = whyFencingIsUnreliable(cluster, evidence.allow_unfenced);
  const saying = evidence.peers.filter((peer) => evidence.others.get(peer)?.runs);
  const suspects = [...nodes, ...(unfenced === undefined ? saying : evidence.peers)];
  const running = suspects.find((peer) => peer !== except && mayRunOn(peer, evidence, cluster));
  if (running === undefined) return undefined;
  if (unfenced !== undefined && cluster.nodes.get(running)?.membership !== 'online') {
    const reason = `${running} is offline and may still run ${resource}; start that node or fix fencing: ${unfenced}`;
    return { kind: 'refuse', reason };
  }
  return {
    kind: 'retry',
    reason: `${running} is not fenced or demoted; ${manualConfirmation([running])}`,
    // A demoted node confirms its role within moments.
    ...(whyNotPromoted(cluster, running, evidence.allow_unfenced) === undefined && {
      blocker: { node: running, cause: 'fencing' },
    }),
  };
}

/** Decides whether the local replica may be promoted (I3). Pure. */
export function clearHotPromotion(evidence: Evidence, resource: string): HotClearance {
  const { me, engine, durable, cluster } = evidence;
  const refuse = (reason: string): HotClearance => ({ kind: 'refuse', reason });
  const retry = (reason: string): HotClearance => ({ kind: 'retry', reason });
  if (!engine || !isComplete(engine))
    return refuse(`${me} has no complete replica of ${resource}: wait for the initial sync`);
  // A promotion before the fencing records the old generation as outdated. It may have been interrupted.
  const isResuming =
    durable.owner === me &&
    durable.generation > engine.generation &&
    durable.outdated_through === engine.generation;
  if (engine.generation <= durable.outdated_through && !isResuming) {
    return refuse(
      `the local replica is outdated since generation ${durable.outdated_through}: start the node that last ran ${resource}`,
    );
  }
  const successor = grantHolder(evidence, engine);
  if (successor !== undefined)
    return refuse(`${successor} has continued without the local replica: promote ${successor}`);
  const unquorate = whyNoQuorum(evidence);
  if (unquorate !== undefined) return retry(unquorate);
  if (cluster?.dc === undefined) return retry(`cannot promote ${resource}: ${whyNoCib(evidence)}`);
  const generation = Math.max(engine.generation, durable.generation) + 1;
  const { target } = cluster;
  if (target === undefined) {
    // A manual run or ocf-tester. A parked guest is the only copy, so it can safely resume.
    return engine.state === 'parked'
      ? { kind: 'allow', generation }
      : retry(`${resource} is not in the CIB: configure it as a promotable clone`);
  }
  const { constraint } = cluster;
  if (constraint === null)
    return refuse(`the fencing constraint of ${resource} is malformed: ${CONSTRAINT_REMEDY}`);
  const isForeign = constraint !== undefined && constraint.owner !== me;
  if (
    isForeign &&
    constraint.generation > engine.generation &&
    !mayTakeOver(evidence, cluster, engine, constraint)
  ) {
    return refuse(
      `${constraint.owner} has claimed generation ${constraint.generation}, and the local replica is older: start ${constraint.owner}`,
    );
  }
  const owner = durable.owner === me || durable.owner === null ? undefined : durable.owner;
  const owners = owner === undefined ? evidence.peers : [owner];
  const unfenced = replaceableFencing(evidence, engine, cluster);
  const obstacle = runningElsewhere(owners, evidence, cluster, resource, unfenced);
  if (obstacle) return obstacle;
  const { witness } = evidence;
  if (engine.state === 'in-sync' && witness?.refusal !== undefined) {
    // The peer's probe publishes its consent, but Pacemaker runs that probe only after this promotion has ended.
    if (witness.has_rejoined) return refuse(witness.refusal);
    return { kind: 'retry', reason: witness.refusal, blocker: { node: witness.peer, cause: 'witness' } };
  }
  if (!constraint || isOwn(constraint, evidence, engine))
    return { kind: 'allow', generation, ...(unfenced !== undefined && { unfenced }) };
  return {
    kind: 'replace-constraint',
    stale: constraint,
    constraint: { owner: me, generation, engine_id: engine.engine_id },
    target,
  };
}

/**
 * Decides whether the cluster state permits a cold boot in `generation`. The caller has already compared the nodes'
 * persistent states. The owner of a constraint may have newer data or be about to boot. A lost, unfenced node may
 * still run the guest. Pure.
 */
export function clearColdStart(evidence: Evidence, resource: string, generation: number): ColdClearance {
  const { me, engine, cluster } = evidence;
  if (cluster?.dc === undefined || !engine) {
    const reason = `cannot boot ${resource}: ${whyNoCib(evidence)}`;
    return { kind: 'retry', reason };
  }
  const unquorate = whyNoQuorum(evidence);
  if (unquorate !== undefined) return { kind: 'retry', reason: unquorate };
  const { constraint, target } = cluster;
  if (constraint === null) {
    const reason = `the fencing constraint of ${resource} is malformed: ${CONSTRAINT_REMEDY}`;
    return { kind: 'refuse', reason };
  }
  if (constraint && constraint.owner !== me) {
    if (isRestoring(constraint)) {
      const reason = `a restore on ${constraint.owner} is running or was interrupted: complete kemari restore there`;
      return { kind: 'refuse', reason };
    }
    if (evidence.others.get(constraint.owner)?.state_lost === true) {
      const reason = `${constraint.owner} has lost its state.json: save its disks, then run kemari force-boot ${resource} on the node to keep`;
      return { kind: 'refuse', reason };
    }
    return {
      kind: 'refuse',
      reason: `${constraint.owner} has claimed the guest, and this node has no replica: start ${constraint.owner}, or use kemari force-boot`,
    };
  }
  const holder = evidence.peers.find((peer) => evidence.others.get(peer)?.has_copy);
  if (holder !== undefined) {
    const reason = `a cold boot would discard the in-memory copy of ${resource} on ${holder}: promote ${holder}`;
    return { kind: 'refuse', reason };
  }
  // With requires=quorum, Pacemaker promotes before it has fenced the lost nodes. With boot_elsewhere, no other check
  // rules out a second guest or a remaining replica, so every online peer must report its state.
  const isUnfenced = (peer: string) => cluster.fencing && cluster.nodes.get(peer)?.awaits_fencing === true;
  const suspects = evidence.peers.filter((peer) => evidence.boot_elsewhere || isUnfenced(peer));
  const obstacle = runningElsewhere(suspects, evidence, cluster, resource);
  if (obstacle) return obstacle;
  const wanted: FencingConstraint = { owner: me, generation, engine_id: engine.engine_id };
  // Without a target this is a manual run or ocf-tester, and no other node boots the guest.
  if (target === undefined || (constraint && sameConstraint(constraint, wanted))) return { kind: 'allow' };
  return constraint
    ? { kind: 'replace-constraint', stale: constraint, constraint: wanted, target }
    : { kind: 'place-constraint', constraint: wanted, target };
}

/** Whether a node must still keep Pacemaker from a promote that would only wait. Pure. */
export function isStillBlocked(evidence: Evidence, resource: string): boolean {
  const { engine, cluster, durable, witness } = evidence;
  if (!cluster || !evidence.quorate) return true;
  if (engine?.state === 'in-sync') {
    const primary = cluster.nodes.get(evidence.holder ?? '');
    const awaitsPromote = engine.connected && !engine.silent && primary?.role === 'unpromoted';
    if (awaitsPromote || witness?.refusal !== undefined) return true;
  }
  const clearance =
    engine?.state === 'empty'
      ? clearColdStart(evidence, resource, durable.generation + 1)
      : clearHotPromotion(evidence, resource);
  const blocker = clearance.kind === 'retry' ? clearance.blocker : undefined;
  // Pacemaker knows the role of a node that has rejoined, and needs this node's score for the next failover.
  return blocker !== undefined && cluster.nodes.get(blocker.node)?.membership !== 'online';
}

export interface FailoverProspect {
  /** The id of the VM's clone. Undefined if this node lacks quorum, or if the DC does not answer. */
  readonly clone: string | undefined;
  /** Pacemaker cannot account for the node that has the other copy. */
  readonly is_peer_lost: boolean;
  /** A promote would find its proofs. */
  readonly is_promotable: boolean;
}

/** Pure. */
export function failoverProspect(evidence: Evidence, resource: string): FailoverProspect {
  const { cluster, engine, holder = '' } = evidence;
  return {
    clone: whyNoQuorum(evidence) === undefined ? cluster?.target : undefined,
    is_peer_lost: cluster?.nodes.get(holder)?.membership === 'unclear',
    is_promotable: engine?.state === 'in-sync' && !('reason' in clearHotPromotion(evidence, resource)),
  };
}
