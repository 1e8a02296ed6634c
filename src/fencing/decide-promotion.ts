import { sameClaim, type Claim } from '../pacemaker/claim.js';
import type { ClusterView } from '../pacemaker/cluster-view.js';
import { isComplete, isOwn, mayTakeOver, whyNoQuorum, type Decision, type Replacement } from './decide.js';
import { mayRunOn } from './elsewhere.js';
import type { Evidence } from './evidence.js';
import { byHand, whyFencingProvesNothing } from './proof.js';

export type Promotion =
  | { readonly kind: 'allow'; readonly generation: number }
  /** One that is over would be in the way of the promoted guest: what follows is decided when ours has taken its place. */
  | ({ readonly kind: 'replace-claim' } & Replacement)
  /** Something that passes is in the way: a promote that fails makes Pacemaker stop what may be the last live copy. */
  | { readonly kind: 'retry'; readonly reason: string }
  | { readonly kind: 'refuse'; readonly reason: string };

type Obstacle = Extract<Promotion, { readonly reason: string }>;

export type ColdStart =
  | { readonly kind: 'allow' }
  /** Of two nodes that boot the guest at once the first has it; nothing else tells the other in time. */
  | Extract<Decision, { readonly kind: 'place-claim' }>
  | ({ readonly kind: 'replace-claim' } & Replacement)
  | Obstacle;

/**
 * What keeps a guest from beginning here: it may still run on one of these nodes, some other says that it does, or, where fencing
 * proves nothing, any other may. Only a member can say then that it does not.
 */
function runningElsewhere(
  nodes: readonly string[],
  evidence: Evidence,
  cluster: ClusterView,
  resource: string,
): Obstacle | undefined {
  const unfenced = whyFencingProvesNothing(cluster, evidence.allow_unfenced);
  const saying = evidence.peers.filter((peer) => evidence.others.get(peer)?.runs);
  const suspects = [...nodes, ...(unfenced === undefined ? saying : evidence.peers)];
  const running = suspects.find((peer) => mayRunOn(peer, evidence, cluster));
  if (running === undefined) return undefined;
  if (unfenced !== undefined && cluster.nodes.get(running)?.membership !== 'online') {
    const reason = `nothing proves that the guest of ${resource} does not run on ${running}: ${unfenced}`;
    return { kind: 'refuse', reason };
  }
  return {
    kind: 'retry',
    reason: `${running} is not proven to be down: the guest of ${resource} may still run there (not fenced, not demoted); ${byHand([running])}`,
  };
}

/** Whether a complete replica may be promoted (I3), or the sentence that says why not. Pure. */
export function decideHotPromotion(evidence: Evidence, resource: string): Promotion {
  const { me, engine, disk, cluster } = evidence;
  const refuse = (reason: string): Promotion => ({ kind: 'refuse', reason });
  const retry = (reason: string): Promotion => ({ kind: 'retry', reason });
  if (!engine || !isComplete(engine)) return refuse(`${me} has no complete replica of ${resource}`);
  if (engine.generation <= disk.outdated_through) {
    return refuse(
      `the replica of ${resource} on ${me} is outdated since generation ${disk.outdated_through}: the other node went on without it`,
    );
  }
  const unquorate = whyNoQuorum(evidence);
  if (unquorate !== undefined) return retry(unquorate);
  if (cluster?.dc === undefined)
    return retry(`the cluster does not say where ${resource} runs: no DC, or a CIB that cannot be read`);
  const generation = Math.max(engine.generation, disk.generation) + 1;
  const { target } = cluster;
  if (target === undefined) {
    // Run by hand, or by ocf-tester: of what was kept here when it ran alone there is no other copy.
    return engine.state === 'parked' ? { kind: 'allow', generation } : retry(`${resource} is not in the CIB`);
  }
  const { claim } = cluster;
  if (claim === null)
    return refuse(`the claim on ${resource} in the CIB cannot be read: look at its constraints`);
  const isForeign = claim !== undefined && claim.owner !== me;
  if (isForeign && claim.generation > engine.generation && !mayTakeOver(evidence, cluster, engine, claim)) {
    return refuse(
      `${claim.owner} has claimed generation ${claim.generation} of ${resource}, the replica on ${me} is of generation ${engine.generation}: start ${claim.owner}`,
    );
  }
  const owner = disk.owner === me || disk.owner === null ? undefined : disk.owner;
  const owners = owner === undefined ? evidence.peers : [owner];
  const obstacle = runningElsewhere(owners, evidence, cluster, resource);
  if (obstacle) return obstacle;
  if (!claim || isOwn(claim, evidence, engine)) return { kind: 'allow', generation };
  return {
    kind: 'replace-claim',
    stale: claim,
    claim: { owner: me, generation, engine_id: engine.engine_id },
    target,
  };
}

/**
 * Whether the cluster allows a boot from the disk of this node in this generation, after the disks have been asked: the owner of a claim
 * may have gone on from something newer or be about to boot, and who is lost and not fenced may run what nobody here has heard of. Pure.
 */
export function decideColdStart(evidence: Evidence, resource: string, generation: number): ColdStart {
  const { me, engine, cluster } = evidence;
  if (cluster?.dc === undefined || !engine) {
    const reason = `the cluster does not say who goes on with ${resource}: no DC, or a CIB that cannot be read`;
    return { kind: 'retry', reason };
  }
  const unquorate = whyNoQuorum(evidence);
  if (unquorate !== undefined) return { kind: 'retry', reason: unquorate };
  const { claim, target } = cluster;
  if (claim === null) {
    const reason = `the claim on ${resource} in the CIB cannot be read: look at its constraints`;
    return { kind: 'refuse', reason };
  }
  if (claim && claim.owner !== me) {
    if (evidence.others.get(claim.owner)?.has_forgotten === true) {
      const reason = `${claim.owner} has claimed generation ${claim.generation} of ${resource} and has lost what it knew of it: see docs/troubleshooting.md`;
      return { kind: 'refuse', reason };
    }
    return {
      kind: 'refuse',
      reason: `${claim.owner} has claimed generation ${claim.generation} of ${resource}, and ${me} has nothing but disks: start ${claim.owner}`,
    };
  }
  const holder = evidence.peers.find((peer) => evidence.others.get(peer)?.has_copy);
  if (holder !== undefined) {
    const reason = `${holder} has a copy of the guest of ${resource} in memory: promote ${holder}, a cold start on ${me} would lose it`;
    return { kind: 'refuse', reason };
  }
  // Where fencing works Pacemaker has fenced who is lost before it promotes anybody.
  // Where any disk will do nothing else keeps a second guest away, or shows that no copy is left: who is a member has to say so.
  const suspects = evidence.boot_elsewhere ? evidence.peers : [];
  const obstacle = runningElsewhere(suspects, evidence, cluster, resource);
  if (obstacle) return obstacle;
  const wanted: Claim = { owner: me, generation, engine_id: engine.engine_id };
  // Run by hand, or by ocf-tester: nobody else boots it.
  if (target === undefined || (claim && sameClaim(claim, wanted))) return { kind: 'allow' };
  return claim
    ? { kind: 'replace-claim', stale: claim, claim: wanted, target }
    : { kind: 'place-claim', claim: wanted, target };
}
