import { setTimeout as sleep } from 'node:timers/promises';
import { monotonic } from '../../common/clock.js';
import { AgentError, messageOf } from '../../common/error.js';
import { limits } from '../../common/limits.js';
import { EngineRefusal, withEngine } from '../../engine/client.js';
import type { EngineStatus } from '../../engine/messages.js';
import { isBound } from '../../fencing/arming.js';
import {
  decide,
  decideConstraintTransfer,
  isComplete,
  type Decision,
  type Replacement,
  type SoloProof,
} from '../../fencing/decide.js';
import {
  clearColdStart,
  clearHotPromotion,
  failoverProspect,
  isStillBlocked,
  type ColdClearance,
  type FailoverProspect,
  type HotClearance,
} from '../../fencing/promotion/clearance.js';
import { decideWatch, type Watch } from '../../fencing/decide-watch.js';
import type { Evidence } from '../../fencing/evidence.js';
import { explainDecision, explainEvidence, explainPromotion } from '../../fencing/explain.js';
import { mayMergeJournal } from '../../fencing/journal-rules.js';
import { outcomeOf, expectedOutcome, type Outcome } from '../../fencing/outcome.js';
import { isLost } from '../../fencing/proof.js';
import { formatToken } from '../../fencing/outdate-token.js';
import { placeConstraint, removeConstraint } from '../../pacemaker/update-constraint.js';
import { mayContinueEarly } from '../../fencing/witness-rules.js';
import { checkNodeResponds, clusterView } from '../../pacemaker/dc-query.js';
import { fencingRecords } from '../../pacemaker/tools.js';
import { runUnprotected, type UnprotectedParameters } from './run-unprotected.js';
import {
  NO_SNAPSHOT,
  queryCluster,
  queryFailover,
  queryTokens,
  type ClusterSnapshot,
} from '../cluster/snapshot.js';
import type { ResourceState } from '../instance/resource-state.js';
import type { WitnessCoordinator } from '../witness/witness-coordinator.js';
import { dateFencings, engineEvidence } from './engine-evidence.js';
import type { SupervisorParts } from '../cluster/parts.js';

interface Explanation {
  readonly seen: readonly string[];
  readonly next: string;
  readonly outcome: Outcome | null;
  /** The outcome that the next step would produce. */
  readonly prospect: Outcome | null;
}

type AcknowledgeOutdate = Extract<Decision, { readonly kind: 'acknowledge-outdate' }>;

/** A promotion decision that needs no further constraint change. */
type Clearance = Exclude<
  HotClearance | ColdClearance,
  { readonly kind: 'place-constraint' | 'replace-constraint' }
>;

/** Every cold boot retries once for this reason. It is an error only if the promote timeout has expired. */
export const CONSTRAINT_UNVERIFIED =
  'the new fencing constraint is not verified yet: increase the promote timeout';

/** When to run the next step: immediately, after a delay, or on the next request. */
type Pace = 'again' | 'later' | 'rest';

/**
 * Executes the decisions of src/fencing in steps: query, decide, act. All lasting state is in the CIB, node
 * attributes, state.json and the engine, so a restarted supervisor can continue at any step.
 */
export class FencingCoordinator {
  readonly #parts: SupervisorParts;
  readonly #state: ResourceState;
  readonly #witness: WitnessCoordinator;
  /** The generation in the secondary's outdate notice. */
  #outdateNotice: number | undefined;
  /** A stale constraint or outdate request may exist. */
  #needsCleanup = true;
  /** The monotonic time of the last check that found nothing stale. */
  #cleanedAt = 0;
  #lastMessage = '';
  /** The proof on which the guest runs unprotected in this generation. */
  #solo: { readonly generation: number; readonly proof: SoloProof } | undefined;
  /** The generation of the local guest that was killed because a peer took over. */
  #givenUp: number | undefined;

  constructor(parts: SupervisorParts, state: ResourceState, witness: WitnessCoordinator) {
    this.#parts = parts;
    this.#witness = witness;
    this.#state = state;
  }

  noteOutdateNotice(generation: number): void {
    this.#outdateNotice = generation;
  }

  /** Whether the secondary sent an outdate notice for this generation. */
  hasOutdateNotice(generation: number): boolean {
    return this.#outdateNotice === generation;
  }

  /** Whether this engine state requires polling the cluster. */
  isNeeded(status: EngineStatus | undefined): boolean {
    return this.#watchOf(status) !== 'nothing';
  }

  /** Runs fencing steps until none is left, or one has to wait. */
  async runSteps(): Promise<void> {
    let pace: Pace = 'again';
    try {
      for (let steps = 0; pace === 'again' && steps < limits.fencing_steps; steps += 1) {
        // If the engine does not answer, the next tick retries.
        pace = 'rest';
        pace = await this.#step();
      }
    } finally {
      this.#parts.store.update({ fencing: pace === 'rest' ? undefined : 'waiting' });
    }
  }

  /** Runs unprotected with the witness's grant, if the pair is armed. This needs no answer from the cluster. Never throws. */
  async continueEarly(): Promise<void> {
    try {
      if (!(await this.#witness.prepareGrant())) return;
      const status = await this.#state.engineStatus();
      const evidence = this.#evidence(status, NO_SNAPSHOT);
      if (!status || !mayContinueEarly(evidence) || !(await this.#witness.keepsQuorum())) return;
      const generation = Math.max(status.generation, evidence.durable.generation) + 1;
      await this.#enterSolo(generation, status.peer.connections, 'witness');
    } catch (error) {
      this.#logOnce(messageOf(error));
    } finally {
      this.#parts.store.update({ is_grant_due: false });
    }
  }

  /** Reports the evidence, the next step and the outcome for `kemari fence-peer`. Executes no step. */
  async explain(): Promise<Explanation> {
    // The engine may not respond after the guest was killed for a peer's takeover.
    const status = await this.#state.engineStatus().catch((error: unknown) => {
      if (this.#givenUp !== undefined) return undefined;
      throw error;
    });
    const [snapshot, acks, fencings] = await Promise.all([
      queryCluster(this.#parts, 'everything'),
      queryTokens(this.#parts.cluster, 'outdated'),
      fencingRecords(),
    ]);
    const evidence = this.#evidence(status, { ...snapshot, acks });
    const decision = decide(evidence);
    const { resource, node } = this.#parts.launch;
    const proof = this.#solo?.generation === status?.generation ? this.#solo?.proof : undefined;
    const seen = explainEvidence(evidence, fencings);
    // On a secondary, the operator wants to know what blocks a promotion.
    const next =
      decision.kind === 'nothing' && status?.role === 'secondary' && status.state !== 'empty'
        ? explainPromotion(node, clearHotPromotion(evidence, resource))
        : explainDecision(decision);
    const isGivenUp =
      this.#givenUp !== undefined && (status?.role !== 'primary' || status.generation <= this.#givenUp);
    const outcome = isGivenUp ? 'primary' : (outcomeOf(decision, evidence.engine, proof) ?? null);
    return { seen, next, outcome, prospect: expectedOutcome(decision) ?? null };
  }

  /** Decides whether the replica may be promoted. The cluster query must have started after the promote request. */
  async checkPromotion(status: EngineStatus, snapshot: Promise<ClusterSnapshot>): Promise<Clearance> {
    return await this.#ensureConstraint(
      clearHotPromotion(this.#evidence(status, await snapshot), this.#parts.launch.resource),
    );
  }

  /** Decides whether the cluster state permits a cold boot in this generation. */
  async checkColdStart(
    status: EngineStatus,
    generation: number,
    snapshot: Promise<ClusterSnapshot>,
  ): Promise<Clearance> {
    const evidence = this.#evidence(status, await snapshot);
    return await this.#ensureConstraint(clearColdStart(evidence, this.#parts.launch.resource, generation));
  }

  /**
   * Why the cluster state forbids a cold boot on this node, if it does. Changes nothing.
   * @throws AgentError if the engine has failed. The boot gate would take a returned reason for an obstacle.
   */
  async whyNoColdStart(): Promise<string | undefined> {
    const snapshot = await queryCluster(this.#parts, 'others', { max_ms: limits.cluster_tool_max_ms });
    const evidence = this.#evidence(await this.#state.requireSession().status(), snapshot);
    const clearance = clearColdStart(evidence, this.#parts.launch.resource, evidence.durable.generation + 1);
    return 'reason' in clearance ? clearance.reason : undefined;
  }

  /** Whether a promote would still have to wait for another node. Changes nothing. */
  async isPromotionBlocked(): Promise<boolean> {
    const status = await this.#state.engineStatus();
    if (status?.role !== 'secondary') return false;
    const evidence = this.#evidence(status, await queryCluster(this.#parts, 'others'));
    return isStillBlocked(evidence, this.#parts.launch.resource);
  }

  /** What a failover that does not wait for Pacemaker could do now. Changes nothing. */
  async checkFailover(status: EngineStatus): Promise<FailoverProspect> {
    const evidence = this.#evidence(status, await queryFailover(this.#parts));
    return failoverProspect(evidence, this.#parts.launch.resource);
  }

  /** Starts the merge of the guest's failover journal once the old primary can no longer write. */
  async mergeJournal(): Promise<void> {
    // A guest that shuts down for a stop also needs the merge.
    const { session } = this.#state.local;
    if (!session || (await session.status()).journal?.state !== 'waiting') return;
    const snapshot = await queryCluster(this.#parts, 'others', { max_ms: limits.cluster_tool_max_ms });
    if (mayMergeJournal(this.#evidence(await session.status(), snapshot)))
      await session.mergeJournal(this.#parts.paths.journal);
  }

  /** Creates the constraint if needed. The caller must then retry with new evidence. */
  async #ensureConstraint(promotion: HotClearance | ColdClearance): Promise<Clearance> {
    if (promotion.kind !== 'place-constraint' && promotion.kind !== 'replace-constraint') return promotion;
    try {
      await this.#execute(promotion, undefined);
      return { kind: 'retry', reason: CONSTRAINT_UNVERIFIED };
    } catch (error) {
      // Another node won the race, or the cluster failed. The next query shows which.
      return { kind: 'retry', reason: messageOf(error) };
    }
  }

  /** Replaces the former primary's constraint after a switchover. Never throws. */
  async transferConstraint(status: EngineStatus, snapshot: Promise<ClusterSnapshot>): Promise<void> {
    let seen = await snapshot;
    for (
      let tries = 1;
      !(await this.#tryTransfer(status, seen)) && tries < limits.constraint_transfer_tries;
      tries += 1
    ) {
      await sleep(limits.tick_ms);
      seen = await queryCluster(this.#parts, 'others');
    }
  }

  /** @returns false if the cluster did not respond and the caller should retry */
  async #tryTransfer(status: EngineStatus, snapshot: ClusterSnapshot): Promise<boolean> {
    try {
      const replacement = decideConstraintTransfer(this.#evidence(status, snapshot));
      if (replacement) await this.#replaceConstraint(replacement);
      return snapshot.cluster !== undefined;
    } catch (error) {
      this.#logOnce(messageOf(error));
      return false;
    }
  }

  async #replaceConstraint({ stale, constraint, target }: Replacement): Promise<void> {
    const { resource } = this.#parts.launch;
    await removeConstraint(resource, stale);
    await placeConstraint(resource, target, constraint);
  }

  /** Whether the switchover target is fenced or about to be fenced. */
  async isTargetLost(secondary: string): Promise<boolean> {
    const { resource, node } = this.#parts.launch;
    const cluster = await clusterView(resource, node, limits.dc_initial_ms).catch(() => undefined);
    return cluster !== undefined && isLost(cluster, secondary);
  }

  #watchOf(status: EngineStatus | undefined): Watch {
    const { store } = this.#parts;
    const isDown = status && (!status.peer.connected || status.peer.silent);
    store.update({ link_down_at: isDown ? (store.model.link_down_at ?? monotonic()) : undefined });
    // An earlier outdate notice does not apply to a new replica.
    if (status?.state === 'protected' && status.peer.connected) this.#outdateNotice = undefined;
    // A node without a guest periodically checks for an orphaned constraint that bans it.
    const isBarred = status?.role !== 'primary' && monotonic() - this.#cleanedAt >= limits.orphan_check_ms;
    const isAlone = status?.role === 'primary' && status.state !== 'protected';
    if (isBarred || isAlone || this.#givesUpReplica(status)) this.#needsCleanup = true;
    const engine = status && { state: status.state, ...status.peer };
    const has_outdate_notice = status !== undefined && this.hasOutdateNotice(status.generation);
    const peer_runs_guest = [...this.#state.bootWatch.peers.values()].some((one) => one?.role === 'primary');
    return decideWatch({
      ...{ engine, has_outdate_notice, peer_runs_guest, needs_cleanup: this.#needsCleanup },
      ...{ awaits_promotion: this.#witness.awaitsPromotion, is_bound: isBound(this.#witness.tickets.own) },
    });
  }

  /** A demote counts on the replica. */
  #givesUpReplica(status: EngineStatus | undefined): boolean {
    const { unwanted_replica, operations } = this.#parts.store.model;
    const isUnwanted = status !== undefined && unwanted_replica === status.generation;
    return isUnwanted && operations.length === 0 && this.#state.isProtectionOff;
  }

  async #step(): Promise<Pace> {
    const status = await this.#state.engineStatus();
    const watch = this.#watchOf(status);
    if (watch === 'nothing') return 'rest';
    // A secondary discards a complete replica only on recent evidence, because it may be the last copy.
    const hasReplica = status?.role === 'secondary' && isComplete(status);
    const max_ms = hasReplica ? limits.cluster_tool_ms : limits.cluster_tool_max_ms;
    const snapshot = await queryCluster(this.#parts, watch, { dc_ms: limits.dc_initial_ms, max_ms });
    const is_silence_mutual = await this.#witness.isSilenceMutual(status);
    const evidence = { ...this.#evidence(status, snapshot), is_silence_mutual };
    const decision = decide(evidence);
    if (decision.kind === 'nothing') {
      // Cleanup requires quorum, so a check without quorum does not count.
      if (evidence.cluster && evidence.quorate) [this.#needsCleanup, this.#cleanedAt] = [false, monotonic()];
      return 'rest';
    }
    this.#logOnce(explainDecision(decision));
    if (decision.kind === 'give-up') this.#givenUp = status?.generation;
    if (decision.kind === 'wait') return status?.role === 'primary' ? 'later' : 'rest';
    try {
      await this.#execute(decision, status?.peer.connections);
      return 'again';
    } catch (error) {
      // Another node won the race, or the cluster failed. The next query shows which.
      this.#logOnce(messageOf(error));
      return 'later';
    }
  }

  async #execute(decision: Decision, connections: number | undefined): Promise<void> {
    const { resource } = this.#parts.launch;
    switch (decision.kind) {
      case 'place-constraint':
        await placeConstraint(resource, decision.target, decision.constraint);
        return;
      case 'replace-constraint':
      case 'take-over-constraint':
        await this.#replaceConstraint(decision);
        return;
      case 'remove-constraint':
        // Never reuse a generation, even one that another node started.
        if (decision.is_used) await this.#parts.stateStore.noteUsed(decision.constraint.generation);
        await removeConstraint(resource, decision.constraint);
        return;
      case 'request-outdate':
        await this.#parts.attributes.send('outdate_request', formatToken(decision.request));
        return;
      case 'withdraw-request':
        await this.#parts.attributes.send('outdate_request', null);
        return;
      case 'close-link':
        await withEngine(this.#parts.paths.engine_socket, (client) => client.avoidPeer());
        this.#parts.store.update({ unwanted_replica: undefined });
        return;
      case 'acknowledge-outdate':
        await this.#acknowledgeRequest(decision);
        return;
      case 'discard-replica':
        await this.#state.exclusively(() => this.#outdate(decision.through, Infinity));
        return;
      case 'enter-solo':
        await this.#enterSolo(decision.generation, connections, decision.proof);
        return;
      case 'give-up':
        this.#state.abandon(new AgentError('refused', decision.reason));
        return;
      case 'nothing':
      case 'wait':
        return;
    }
  }

  async #acknowledgeRequest({ requester, token, last_copy }: AcknowledgeOutdate): Promise<void> {
    // Verify that the requester is alive after reading its request. If it is dead, this replica is needed for the
    // failover.
    if (last_copy) await checkNodeResponds(requester);
    const until = last_copy ? monotonic() + limits.liveness_valid_ms : Infinity;
    await this.#state.exclusively(() => this.#outdate(token.through, until));
    await this.#parts.attributes.send('outdated', formatToken(token));
  }

  /** An outdate notice needs no connection count: the engine received it and checks its validity itself. */
  async #enterSolo(generation: number, connections: number | undefined, proof: SoloProof): Promise<void> {
    try {
      const solo = { generation, connections: proof === 'farewell' ? undefined : connections, proof };
      await this.#state.exclusively(() => this.#runUnprotected(solo));
      this.#solo = { generation, proof };
    } catch (error) {
      if (proof === 'farewell' && error instanceof EngineRefusal) this.#outdateNotice = undefined;
      throw error;
    }
  }

  /**
   * Discards the replica, then persists that it is outdated. The reverse order could leave an acknowledged replica
   * that cannot be promoted.
   * @param until the monotonic time at which the liveness check of the requester expires
   * @throws AgentError unavailable: the check has expired
   */
  async #outdate(through: number, until: number): Promise<void> {
    if ((await this.#state.engineStatus()) !== undefined) {
      if (monotonic() > until)
        throw new AgentError(
          'unavailable',
          'replica not marked outdated: the liveness check of the requesting node has expired',
        );
      await this.#state.requireSession().outdate(through);
    }
    await this.#parts.stateStore.outdate(through);
  }

  async #runUnprotected(solo: UnprotectedParameters): Promise<void> {
    if (this.#parts.store.isIn('stop')) throw new AgentError('refused', 'the guest is being shut down');
    const run = () => runUnprotected(this.#state.requireSession(), this.#parts, solo);
    const isEarly = solo.proof === 'witness';
    // A secondary that sends an outdate notice has not used the grant.
    await (solo.proof === 'farewell'
      ? run()
      : this.#witness.tickets.withGrant(isEarly ? 'early' : 'proven', run, isEarly || solo.proof === 'link'));
    if (isEarly) this.#parts.store.holdCibWrites(limits.cib_hold_detection_ms);
    if (!this.#parts.store.isIn('demote')) await this.#state.refresh();
  }

  #evidence(status: EngineStatus | undefined, snapshot: ClusterSnapshot): Evidence {
    const { launch, stateStore, store } = this.#parts;
    const { link_down_at } = store.model;
    const { generation, owner, outdated_through, sync } = stateStore.known();
    return {
      ...snapshot,
      cluster: snapshot.cluster && dateFencings(snapshot.cluster, status),
      me: launch.node,
      // A voting-only node never has the guest, so a cold boot needs no proof about it.
      peers: status?.state === 'empty' ? this.#state.bootWatch.voting.others : launch.peers,
      holder: status?.peer.node ?? undefined,
      engine: status && engineEvidence(status, link_down_at === undefined ? 0 : monotonic() - link_down_at),
      durable: {
        generation,
        owner,
        outdated_through,
        writable: stateStore.writable,
        state_lost: sync === 'unknown',
      },
      outdate_notice: this.#outdateNotice,
      witness: this.#witness.evidence(status, snapshot.cluster),
      gives_up_replica: this.#givesUpReplica(status),
      allow_unfenced: launch.allow_unfenced,
      promoting: store.isIn('promote'),
      boot_elsewhere: launch.boot_elsewhere,
    };
  }

  /** Logs a message unless it repeats the previous one. */
  #logOnce(message: string): void {
    if (message === this.#lastMessage) return;
    this.#lastMessage = message;
    this.#parts.log.info({ guardian: message }, 'fencing step');
  }
}
