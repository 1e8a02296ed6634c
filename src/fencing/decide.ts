import { CONSTRAINT_REMEDY, isRestoring, type FencingConstraint } from '../pacemaker/fencing-constraint.js';
import type { ClusterView } from '../pacemaker/cluster-view.js';
import { eraOf } from '../common/era.js';
import { limits } from '../common/limits.js';
import { manualConfirmation } from '../pacemaker/obstacles.js';
import { mayHaveCopy } from './peer-state.js';
import type { Evidence, EngineEvidence } from './evidence.js';
import { whyFencingIsUnreliable, downReason } from './proof.js';
import { grantHolder, hasOnlyLinkFailed } from './witness-rules.js';
import { sameToken, type OutdateToken, type OutdateTokens } from './outdate-token.js';

/**
 * The evidence that permits the guest to run unprotected (I2). These values appear in the log: `farewell` is an
 * outdate notice over the sync link, `said` is an acknowledged outdate request, and `witness` and `link` are grants.
 */
export type SoloProof = 'farewell' | 'said' | 'fenced' | 'stopped' | 'witness' | 'link';

/**
 * The next step. Each step is one action, after which the caller collects new evidence. `decide` can therefore
 * continue after a failed step or a crash.
 */
export type Decision =
  | { readonly kind: 'nothing' }
  | { readonly kind: 'wait'; readonly reason: string }
  | { readonly kind: 'place-constraint'; readonly constraint: FencingConstraint; readonly target: string }
  | ({ readonly kind: 'replace-constraint' | 'take-over-constraint' } & Replacement)
  /** `is_used`: the owner may have started that generation. */
  | { readonly kind: 'remove-constraint'; readonly constraint: FencingConstraint; readonly is_used?: true }
  | { readonly kind: 'request-outdate'; readonly request: OutdateToken }
  | { readonly kind: 'withdraw-request' }
  | { readonly kind: 'close-link' }
  /**
   * `last_copy`: this replica is the only copy if the requester is dead. A request stays visible briefly after its
   * node dies.
   */
  | ({ readonly kind: 'acknowledge-outdate'; readonly last_copy: boolean } & PeerRequest)
  /** The primary has continued with the witness's grant. */
  | { readonly kind: 'discard-replica'; readonly through: number; readonly successor: string }
  | { readonly kind: 'enter-solo'; readonly generation: number; readonly proof: SoloProof }
  | { readonly kind: 'give-up'; readonly reason: string };

const NOTHING: Decision = { kind: 'nothing' };

const wait = (reason: string): Decision => ({ kind: 'wait', reason });

/**
 * Selects this node's next fencing step. Pure.
 *
 *   primary, frozen:    place-constraint ─► request-outdate ─► (said | fenced | stopped) ─► enter-solo
 *                            └── a later constraint of another node: give-up                  ▲
 *                       the secondary sent an outdate notice ─────────────────────────────────┘
 *   primary, protected: withdraw-request, remove-constraint; treated as frozen if the peer is unresponsive and fenced
 *                       both nodes of an armed pair have lost the sync link: enter-solo
 *                       protect=false: place-constraint ─► request-outdate ─► close-link
 *   secondary:          an outdate request is visible: acknowledge-outdate
 *                       the primary was fenced between its constraint and its request: take-over-constraint
 *                       the primary ended between its constraint and enter-solo: remove-constraint
 */
export function decide(evidence: Evidence): Decision {
  const { engine } = evidence;
  if (engine?.role !== 'primary') return decideSecondary(evidence, engine);
  switch (engine.state) {
    case 'frozen':
      return decideFrozen(evidence, engine);
    case 'protected':
      if (engine.silent && isPeerGone(evidence)) return decideFrozen(evidence, engine);
      if (hasOnlyLinkFailed(evidence))
        return { kind: 'enter-solo', generation: nextGeneration(evidence, engine), proof: 'link' };
      return decideProtected(evidence, engine);
    // Keep the outdate request until a new replica exists. The old one may return if a fencing confirmation was
    // wrong.
    case 'solo':
    case 'syncing':
      return NOTHING;
    default:
      return evidence.requests.has(evidence.me) ? { kind: 'withdraw-request' } : NOTHING;
  }
}

/** Never reuses a generation that a failed attempt has recorded. */
function nextGeneration({ durable }: Evidence, engine: EngineEvidence): number {
  return Math.max(engine.generation, durable.generation) + 1;
}

function decideFrozen(evidence: Evidence, engine: EngineEvidence): Decision {
  const { me, cluster, durable } = evidence;
  if (engine.connected && !engine.silent) return NOTHING;
  const hasOutdateNotice = evidence.outdate_notice === engine.generation;
  if (engine.link_down_ms < limits.reconnect_grace_ms && !hasOutdateNotice && !isPeerGone(evidence))
    return wait('the sync link is within its reconnect grace period');
  const unquorate = whyNoQuorum(evidence);
  if (unquorate !== undefined) return wait(unquorate);
  const generation = nextGeneration(evidence, engine);
  if (hasOutdateNotice && durable.writable) {
    // The only replica's node persisted "outdated" before it sent the notice. No request or constraint is needed.
    return { kind: 'enter-solo', generation, proof: 'farewell' };
  }
  if (cluster?.dc === undefined) return wait(whyNoCib(evidence));
  const { constraint, target } = cluster;
  if (constraint === null) return wait(`the fencing constraint is malformed: ${CONSTRAINT_REMEDY}`);
  if (constraint && constraint.owner !== me && constraint.generation > engine.generation) {
    return {
      kind: 'give-up',
      reason: `${constraint.owner} took over the guest in generation ${constraint.generation}: clean up the resource to resync this node`,
    };
  }
  const successor = successorOf(evidence, engine) ?? grantHolder(evidence, engine);
  if (successor !== undefined)
    return {
      kind: 'give-up',
      reason: `${successor} has run the guest in a later generation: clean up the resource to resync this node`,
    };
  const request: OutdateToken = { through: engine.generation, engine_id: engine.engine_id };
  const proof = proofOf(evidence, cluster, request);
  // A node that cannot record a new generation must not ban its peer or outdate the other copy.
  if (!durable.writable) return wait('state.json cannot be written');
  const secondary = holders(evidence).find((node) => evidence.others.get(node)?.has_copy === true);
  if (engine.disks_stalled && !proof && secondary !== undefined)
    return wait(
      `the guest's disks are unresponsive on this node, and the replica on ${secondary} may reach them`,
    );
  const wanted: FencingConstraint = { owner: me, generation, engine_id: engine.engine_id };
  if (!isOwnClaim(constraint, evidence, engine)) {
    if (target === undefined) return wait('the resource is not in the CIB');
    return constraint
      ? { kind: 'replace-constraint', stale: constraint, constraint: wanted, target }
      : { kind: 'place-constraint', constraint: wanted, target };
  }
  if (!sameToken(evidence.requests.get(me), request)) return { kind: 'request-outdate', request };
  const { refusal } = evidence.witness ?? {};
  if (proof) return refusal === undefined ? { kind: 'enter-solo', generation, proof } : wait(refusal);
  const unfenced = whyFencingIsUnreliable(cluster, evidence.allow_unfenced);
  const then = unfenced === undefined ? `: ${manualConfirmation(holders(evidence))}` : `, and ${unfenced}`;
  return wait(`${holders(evidence).join(' and ')} is neither outdated nor confirmed down${then}`);
}

/** Finds a peer that runs a later generation without a constraint. A wrong manual fencing confirmation can cause this. */
function successorOf({ peers, others }: Evidence, { generation }: EngineEvidence): string | undefined {
  return peers.find((peer) => {
    const other = others.get(peer);
    return other?.runs === true && other.generation > generation;
  });
}

/** Whether every node that may hold the replica is fenced, so that none can reconnect with it. */
function isPeerGone(evidence: Evidence): boolean {
  const { cluster, allow_unfenced } = evidence;
  return (
    cluster !== undefined &&
    holders(evidence).every((node) => downReason(cluster, node, allow_unfenced) === 'fenced')
  );
}

export function isOwn(
  constraint: FencingConstraint,
  { me }: Evidence,
  { engine_id }: EngineEvidence,
): boolean {
  return constraint.owner === me && constraint.engine_id === engine_id;
}

/** Whether the constraint is this engine's, for a generation that it has not started. */
function isOwnClaim(
  constraint: FencingConstraint | null | undefined,
  evidence: Evidence,
  engine: EngineEvidence,
): boolean {
  return !!constraint && isOwn(constraint, evidence, engine) && constraint.generation > engine.generation;
}

/** The nodes that may hold the replica: all peers if the holder is unknown. */
function holders({ holder, peers }: Evidence): readonly string[] {
  return holder === undefined ? peers : [holder];
}

/** Requires proof for every node that may hold the replica, and returns the weakest one. */
function proofOf(evidence: Evidence, cluster: ClusterView, request: OutdateToken): SoloProof | undefined {
  const { acks, allow_unfenced } = evidence;
  const proofs = holders(evidence).map((node): SoloProof | undefined => {
    if (sameToken(acks.get(node), request)) return 'said';
    const reason = downReason(cluster, node, allow_unfenced);
    // A deferred stop keeps the replica. Its supervisor answers the request.
    return reason === 'stopped' && mayHaveCopy(node, evidence, cluster) ? undefined : reason;
  });
  const weakest = (['stopped', 'fenced', 'said'] as const).find((one) => proofs.includes(one));
  return proofs.includes(undefined) ? undefined : weakest;
}

function decideProtected(evidence: Evidence, engine: EngineEvidence): Decision {
  const { me, cluster, requests, quorate } = evidence;
  if (engine.silent) return wait(`${holders(evidence).join(' and ')} is unresponsive but not confirmed down`);
  const early = decideEarlyRequest(evidence, engine);
  if (early) return early;
  if (requests.has(me)) return { kind: 'withdraw-request' };
  const constraint = cluster?.constraint;
  if (!constraint || !quorate) return NOTHING;
  // The replica has the current generation, so no node needs to be banned. A later constraint of this node is either
  // unused or left by an earlier engine whose persistent state is lost.
  const isDone = constraint.generation <= engine.generation || constraint.owner === me;
  return isDone ? { kind: 'remove-constraint', constraint } : NOTHING;
}

/**
 * Takes the first steps of a frozen primary while the output still flows. The secondary answers the request only after the
 * link has closed.
 */
function decideEarlyRequest(evidence: Evidence, engine: EngineEvidence): Decision | undefined {
  const { me, cluster, durable, requests } = evidence;
  if (!evidence.gives_up_replica || !durable.writable || engine.disks_stalled) return undefined;
  if (cluster?.dc === undefined || cluster.target === undefined || whyNoQuorum(evidence)) return undefined;
  const { constraint, target } = cluster;
  const { engine_id } = engine;
  if (constraint === undefined) {
    const generation = nextGeneration(evidence, engine);
    return { kind: 'place-constraint', constraint: { owner: me, generation, engine_id }, target };
  }
  if (!isOwnClaim(constraint, evidence, engine)) return undefined;
  const request: OutdateToken = { through: engine.generation, engine_id };
  return sameToken(requests.get(me), request) ? { kind: 'close-link' } : { kind: 'request-outdate', request };
}

function decideSecondary(evidence: Evidence, engine: EngineEvidence | undefined): Decision {
  const { requests, acks, me, peers, durable, others, cluster } = evidence;
  // The guest for which this node made the request no longer runs here.
  if (requests.has(me)) return { kind: 'withdraw-request' };
  const request = latestRequest(peers, requests);
  if (request && !isNeeded(engine, request.token) && !sameToken(acks.get(me), request.token)) {
    if (!durable.writable)
      return wait('state.json cannot be written, so the outdate request cannot be acknowledged');
    const { requester, token } = request;
    // Once the requester has started a later generation, this replica is never promoted, even if the requester dies.
    const hasLaterGeneration = (others.get(requester)?.generation ?? 0) > token.through;
    const last_copy = engine !== undefined && isComplete(engine) && !hasLaterGeneration;
    if (last_copy && cluster?.nodes.get(requester)?.membership === 'unclear')
      return wait(`${requester} sent an outdate request, but may be about to be fenced`);
    return { kind: 'acknowledge-outdate', last_copy, ...request };
  }
  const successor = engine?.state === 'in-sync' && !engine.connected && grantHolder(evidence, engine);
  if (successor && durable.writable)
    return { kind: 'discard-replica', through: engine.generation, successor };
  const superseded = decideSupersededConstraint(evidence);
  if (superseded) return superseded;
  // Only this constraint keeps the other nodes from booting a partly restored shared disk.
  if (cluster?.constraint && isRestoring(cluster.constraint)) return NOTHING;
  return (
    (engine && decideTakeOver(evidence, engine)) ??
    decideUnusedConstraint(evidence) ??
    decideOrphanedConstraint(evidence, engine) ??
    NOTHING
  );
}

interface PeerRequest {
  readonly requester: string;
  readonly token: OutdateToken;
}

/** Returns the request with the highest generation. Stale requests of former primaries may still exist. */
function latestRequest(peers: readonly string[], requests: OutdateTokens): PeerRequest | undefined {
  const all = peers.flatMap((requester): readonly PeerRequest[] => {
    const token = requests.get(requester);
    return token ? [{ requester, token }] : [];
  });
  return all.sort((one, other) => other.token.through - one.token.through)[0];
}

/** Whether the engine holds a copy from which the guest can resume. */
export function isComplete({ state }: Pick<EngineEvidence, 'state'>): boolean {
  return state === 'in-sync' || state === 'handed-over' || state === 'parked';
}

/** Whether to keep the replica: the requester still uses it, has handed the guest over, or has an older generation. */
function isNeeded(engine: EngineEvidence | undefined, request: OutdateToken): boolean {
  if (!engine || !isComplete(engine)) return false;
  return engine.connected || engine.state !== 'in-sync' || engine.generation > request.through;
}

/** Removes a constraint from before a forced boot. A returning node may bring it back with its CIB. */
function decideSupersededConstraint({ cluster, quorate, durable }: Evidence): Decision | undefined {
  const constraint = cluster?.constraint;
  if (!constraint || !quorate || !cluster.quorate) return undefined;
  return eraOf(constraint.generation) < eraOf(durable.generation)
    ? { kind: 'remove-constraint', constraint }
    : undefined;
}

/** Removes a constraint whose guest stopped before that generation started. No output was released under it. */
function decideUnusedConstraint({
  me,
  engine,
  cluster,
  quorate,
  durable,
  others,
  promoting,
}: Evidence): Decision | undefined {
  const constraint = cluster?.constraint;
  if (!constraint || !quorate || !cluster.quorate) return undefined;
  const view = cluster.nodes.get(constraint.owner);
  // Only the owner knows whether it is about to boot the guest. No node boots it while a replica exists.
  const isIdle = constraint.owner === me ? !promoting : engine !== undefined && isComplete(engine);
  const isDown =
    view?.membership === 'online' && (view.role === 'stopped' || (view.role === 'unpromoted' && isIdle));
  const owner = constraint.owner === me ? { runs: false, ...durable } : others.get(constraint.owner);
  // An owner that lost its state may have started the generation. The constraint is then the only record of it.
  const isKnown = owner !== undefined && owner.state_lost !== true;
  const isUnused = isDown && isKnown && !owner.runs && owner.generation < constraint.generation;
  return isUnused ? { kind: 'remove-constraint', constraint } : undefined;
}

/**
 * With boot_elsewhere, removes the constraint of a guest that was lost with its node, so that another node can boot
 * it. The constraint stays while any node may have a copy in memory.
 */
function decideOrphanedConstraint(
  evidence: Evidence,
  engine: EngineEvidence | undefined,
): Decision | undefined {
  const { me, peers, cluster, quorate, boot_elsewhere, allow_unfenced } = evidence;
  const constraint = cluster?.constraint;
  if (!boot_elsewhere || !constraint || constraint.owner === me || !quorate || !cluster.quorate)
    return undefined;
  if (engine?.state !== 'empty' || !downReason(cluster, constraint.owner, allow_unfenced)) return undefined;
  if (peers.some((peer) => mayHaveCopy(peer, evidence, cluster))) return undefined;
  return { kind: 'remove-constraint', constraint, is_used: true };
}

/**
 * Takes over a constraint whose owner was fenced before it outdated this replica. The owner cannot have released
 * output in the new generation, because that required this node's acknowledgement.
 */
function decideTakeOver(evidence: Evidence, engine: EngineEvidence): Decision | undefined {
  const { me, cluster, quorate } = evidence;
  const constraint = cluster?.constraint;
  if (!constraint || constraint.owner === me || !quorate || !cluster.quorate || cluster.target === undefined)
    return undefined;
  if (!mayTakeOver(evidence, cluster, engine, constraint)) return undefined;
  const generation = nextGeneration(evidence, engine);
  return {
    kind: 'take-over-constraint',
    stale: constraint,
    constraint: { owner: me, generation, engine_id: engine.engine_id },
    target: cluster.target,
  };
}

export function mayTakeOver(
  { durable, allow_unfenced }: Evidence,
  cluster: ClusterView,
  engine: EngineEvidence,
  constraint: FencingConstraint,
): boolean {
  return (
    isComplete(engine) &&
    !engine.connected &&
    engine.generation > durable.outdated_through &&
    constraint.generation === engine.generation + 1 &&
    downReason(cluster, constraint.owner, allow_unfenced) === 'fenced'
  );
}

/** Replaces a stale fencing constraint with one that this node owns. */
export interface Replacement {
  readonly stale: FencingConstraint;
  readonly constraint: FencingConstraint;
  readonly target: string;
}

/**
 * Replaces the former primary's constraint after a switchover. It would otherwise ban a cold boot on this node until
 * a replica exists. Pure.
 */
export function decideConstraintTransfer({ me, engine, cluster }: Evidence): Replacement | undefined {
  const { constraint: stale, target } = cluster ?? {};
  if (!engine || !stale || target === undefined || stale.owner === me) return undefined;
  if (stale.generation > engine.generation) return undefined;
  return {
    stale,
    constraint: { owner: me, generation: engine.generation, engine_id: engine.engine_id },
    target,
  };
}

/** Explains why the DC's copy of the CIB is unavailable. */
export function whyNoCib({ cluster_error }: Evidence): string {
  return cluster_error ?? 'the cluster has no DC: check crm_mon';
}

/** Returns the reason if this partition lacks quorum. */
export function whyNoQuorum({ me, quorate, cluster }: Evidence): string | undefined {
  if (!quorate && !cluster)
    return `the cluster does not answer on ${me}, so quorum is unknown: check that Pacemaker is running`;
  if (!quorate) return `${me} has no quorum: start the missing nodes or repair the cluster network`;
  return cluster?.quorate === false
    ? 'the partition of the DC has no quorum: start the missing nodes or repair the cluster network'
    : undefined;
}
