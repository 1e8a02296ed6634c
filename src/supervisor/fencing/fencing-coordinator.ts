import { monotonic } from '../../common/clock.js';
import { AgentError, messageOf } from '../../common/error.js';
import { limits } from '../../common/limits.js';
import { skipRepeats } from '../../common/skip-repeats.js';
import { EngineRefusal, withEngine } from '../../engine/client.js';
import type { EngineStatus } from '../../engine/messages.js';
import { isBound } from '../../fencing/arming.js';
import { decide, isComplete, type Decision, type SoloProof } from '../../fencing/decide.js';
import { clearHotPromotion } from '../../fencing/promotion/clearance.js';
import { decideWatch, type Watch } from '../../fencing/decide-watch.js';
import { explainDecision, explainEvidence, explainPromotion } from '../../fencing/explain.js';
import { outcomeOf, expectedOutcome, type Outcome } from '../../fencing/outcome.js';
import { formatToken, type OutdateToken } from '../../fencing/outdate-token.js';
import { placeConstraint, removeConstraint, replaceConstraint } from '../../pacemaker/update-constraint.js';
import { mayContinueEarly } from '../../fencing/witness-rules.js';
import { checkNodeResponds } from '../../pacemaker/dc-query.js';
import { fencingRecords } from '../../pacemaker/tools.js';
import { runUnprotected, type UnprotectedParameters } from './run-unprotected.js';
import { NO_SNAPSHOT, queryCluster, queryTokens } from '../cluster/snapshot.js';
import { collectEvidence, givesUpReplica } from './collect-evidence.js';
import type { InstanceParts } from './instance-parts.js';

interface Explanation {
  readonly seen: readonly string[];
  readonly next: string;
  readonly outcome: Outcome | null;
  /** The outcome that the next step would produce. */
  readonly prospect: Outcome | null;
}

/** When to run the next step: immediately, after a delay, or on the next request. */
type Pace = 'again' | 'later' | 'rest';

/**
 * Executes the decisions of src/fencing in steps: query, decide, act. All lasting state is in the CIB, node
 * attributes, state.json and the engine, so a restarted supervisor can continue at any step.
 */
export class FencingCoordinator {
  readonly #parts: InstanceParts;
  readonly #state: InstanceParts['state'];
  readonly #witness: InstanceParts['witness'];
  /** A stale constraint or outdate request may exist. */
  #needsCleanup = true;
  /** The monotonic time of the last check that found nothing stale. */
  #cleanedAt = 0;
  readonly #logOnce = skipRepeats((guardian) => {
    this.#parts.log.info({ guardian }, 'fencing step');
  });
  /** The proof on which the guest runs unprotected in this generation. */
  #solo: { readonly generation: number; readonly proof: SoloProof } | undefined;
  /** The generation of the local guest that was killed because a peer took over. */
  #givenUp: number | undefined;

  constructor(parts: InstanceParts) {
    this.#parts = parts;
    this.#state = parts.state;
    this.#witness = parts.witness;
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
      const evidence = collectEvidence(this.#parts, status, NO_SNAPSHOT);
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
    const evidence = collectEvidence(this.#parts, status, { ...snapshot, acks });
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

  /** Answers an outdate request in one queued task, so that a later stop waits for the answer. */
  acknowledge(token: OutdateToken, liveness_valid_ms = Infinity): Promise<void> {
    const until = monotonic() + liveness_valid_ms;
    return this.#state.exclusively(async () => {
      await this.#outdate(token.through, until);
      await this.#parts.attributes.send('outdated', formatToken(token));
    });
  }

  #watchOf(status: EngineStatus | undefined): Watch {
    const { store } = this.#parts;
    const isDown = status && (!status.peer.connected || status.peer.silent);
    store.update({ link_down_at: isDown ? (store.model.link_down_at ?? monotonic()) : undefined });
    // An earlier outdate notice does not apply to a new replica.
    if (status?.state === 'protected' && status.peer.connected) store.update({ outdate_notice: undefined });
    // A node without a guest periodically checks for an orphaned constraint that bans it.
    const isBarred = status?.role !== 'primary' && monotonic() - this.#cleanedAt >= limits.orphan_check_ms;
    const isAlone = status?.role === 'primary' && status.state !== 'protected';
    if (isBarred || isAlone || givesUpReplica(this.#parts, status)) this.#needsCleanup = true;
    const engine = status && { state: status.state, ...status.peer };
    const has_outdate_notice = status !== undefined && store.model.outdate_notice === status.generation;
    const peer_runs_guest = [...this.#state.bootWatch.peers.values()].some((one) => one?.role === 'primary');
    return decideWatch({
      ...{ engine, has_outdate_notice, peer_runs_guest, needs_cleanup: this.#needsCleanup },
      ...{ awaits_promotion: this.#witness.awaitsPromotion, is_bound: isBound(this.#witness.tickets.own) },
    });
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
    const evidence = { ...collectEvidence(this.#parts, status, snapshot), is_silence_mutual };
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
        await replaceConstraint(resource, decision);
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
        // If the requester has died since its request, the failover needs this replica.
        if (decision.last_copy) await checkNodeResponds(decision.requester);
        await this.acknowledge(decision.token, decision.last_copy ? limits.liveness_valid_ms : Infinity);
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

  /** An outdate notice needs no connection count: the engine received it and checks its validity itself. */
  async #enterSolo(generation: number, connections: number | undefined, proof: SoloProof): Promise<void> {
    try {
      const solo = { generation, connections: proof === 'farewell' ? undefined : connections, proof };
      await this.#state.exclusively(() => this.#runUnprotected(solo));
      this.#solo = { generation, proof };
    } catch (error) {
      if (proof === 'farewell' && error instanceof EngineRefusal)
        this.#parts.store.update({ outdate_notice: undefined });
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
}
