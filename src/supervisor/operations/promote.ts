import { setTimeout as sleep } from 'node:timers/promises';
import { monotonic } from '../../common/clock.js';
import { AgentError, messageOf } from '../../common/error.js';
import { limits } from '../../common/limits.js';
import { EngineRefusal } from '../../engine/client.js';
import type { EngineStatus } from '../../engine/messages.js';
import { forgetDegraded } from '../../pacemaker/workarounds/degraded-monitors.js';
import { lastFencings } from '../../pacemaker/fencing-history.js';
import { cibConfiguration, fencingHistory } from '../../pacemaker/tools.js';
import { currentStores } from '../../fencing/promotion/device-stores.js';
import { offeredScore } from '../model/score-attribute.js';
import {
  decidePromotion,
  type NewGeneration,
  type Promotion,
} from '../../fencing/promotion/decide-promotion.js';
import type { DurableState } from '../../state/durable-state.js';
import { BlockedPromotion, PromotionWait } from './blocked-promotion.js';
import { resumeGuest } from '../instance/resume-guest.js';
import { isStillBlocked } from '../../fencing/promotion/clearance.js';
import { collectEvidence } from '../fencing/collect-evidence.js';
import type { InstanceParts } from '../fencing/instance-parts.js';
import { checkPromotion, CONSTRAINT_UNVERIFIED } from '../fencing/promotion-checks.js';
import { transferConstraint } from '../fencing/transfer-constraint.js';
import { queryCluster, queryFailover, type ClusterSnapshot } from '../cluster/snapshot.js';

/** `already`: the guest runs here. */
export type Promoted = 'hot' | 'cold' | 'already';

type Start = Extract<Promotion, NewGeneration>;

/** The retry delay for each transient error code. */
const RETRY_DELAYS = new Map<string | undefined, number>([
  ['state-unusable', limits.tick_ms],
  ['unavailable', limits.confirmation_poll_ms],
]);

/** Runs the promote operation, from the cluster query until the guest runs. */
export class Promoter {
  readonly #parts: InstanceParts;
  readonly #state: InstanceParts['state'];
  /** The last attempt of the current promote was eligible for a cold boot. */
  #isCold = false;

  constructor(parts: InstanceParts) {
    this.#parts = parts;
    this.#state = parts.state;
  }

  promote(timeoutMs: number): Promise<Promoted> {
    const deadline = monotonic() + timeoutMs;
    return this.#state.queue.run(async () => {
      const { store, stateStore, attributes } = this.#parts;
      store.update({ has_promotion_failed: true });
      const end = store.begin('promote');
      let how;
      try {
        how = await this.#promote(deadline).finally(end);
        store.update({ has_promotion_failed: false });
        if (how !== 'already') this.#state.health.forget();
        this.#state.local.notePromoted(true);
        forgetDegraded(this.#parts.paths.run_dir);
      } catch (error) {
        // These two failures withhold the score by themselves.
        const isHandled = store.model.blocked_at !== undefined || !stateStore.writable;
        if (this.#isCold && !isHandled) this.#state.bootWatch.gate.noteFailure(messageOf(error));
        throw error;
      } finally {
        // Wait for the score only if a failure has removed it. A normal failover must not be delayed.
        if (offeredScore(attributes.wanted('score')) === null || !stateStore.writable)
          await this.#state.publishScore();
      }
      // The guest runs and Pacemaker is waiting, so update the score and the record after replying.
      this.#state.refreshSoon();
      return how;
    });
  }

  /** Explains whether this node may cold-boot the guest. Returns undefined unless the engine is empty. */
  async explainColdStart(): Promise<string | undefined> {
    const engine = await this.#state.requireSession().status();
    if (engine.state !== 'empty') return undefined;
    await this.#state.bootWatch.query();
    const { launch, stateStore } = this.#parts;
    const decision = this.#decide(engine, stateStore.known());
    const obstacle = decision.kind === 'refuse' ? decision : this.#parts.store.model.boot_wait?.advice;
    return obstacle
      ? `${launch.node} may not boot the guest: ${obstacle.reason}`
      : `${launch.node} may boot the guest, unless another node holds the fencing constraint`;
  }

  #decide(engine: EngineStatus, durable: DurableState): Promotion {
    const { resource, node: me, boot_elsewhere, copies } = this.#parts.launch;
    return decidePromotion({
      ...{ resource, me, engine, durable, boot_elsewhere, blank_disks: copies === 'blank' },
      ...currentStores(this.#parts.launch, durable),
      peer_disks: this.#state.bootWatch.peers,
      boot: this.#state.bootWatch.evidence,
    });
  }

  /** Retries transient errors, because a failed promote makes Pacemaker stop what may be the last live copy. */
  async #promote(deadline: number): Promise<Promoted> {
    this.#parts.log.info('promoting');
    const wait = new PromotionWait(this.#parts.launch.resource, {
      lastFencing: async (node) => lastFencings(await fencingHistory()).get(node),
      configuration: cibConfiguration,
      now: monotonic,
    });
    let obstacle: string | undefined;
    for (;;) {
      try {
        return await this.#promoteOnce(deadline);
      } catch (error) {
        const pause = RETRY_DELAYS.get(error instanceof AgentError ? error.code : undefined);
        const remainingMs = deadline - monotonic() - limits.promote_reserve_ms - limits.tick_ms;
        if (pause === undefined || remainingMs < 0) throw error;
        // Retries run several times a second, so log only changes.
        if (messageOf(error) !== obstacle && messageOf(error) !== CONSTRAINT_UNVERIFIED) {
          obstacle = messageOf(error);
          this.#parts.log.warn({ obstacle }, 'promotion is blocked; retrying');
        }
        if (error instanceof BlockedPromotion && (await wait.isOver(error.blocker))) {
          this.#withholdScore();
          throw error;
        }
        await sleep(pause);
        if (!this.#parts.store.isActive) throw error;
      }
    }
  }

  /** See `blocked-promotion.ts`. */
  #withholdScore(): void {
    const { store, log } = this.#parts;
    if (store.model.blocked_at !== undefined) return;
    log.warn('promotion postponed, so that Pacemaker can fence and recover other resources');
    this.#state.publish({ blocked_at: monotonic() });
  }

  /** Offers the score again once the obstacle is gone. */
  async checkBlocked(): Promise<void> {
    const status = this.#parts.store.isActive ? await this.#state.engineStatus() : undefined;
    if (status?.role === 'secondary') {
      const evidence = collectEvidence(this.#parts, status, await queryCluster(this.#parts, 'others'));
      if (isStillBlocked(evidence, this.#parts.launch.resource)) return;
    }
    await this.#state.queue.run(() => this.#state.refresh()).catch(() => undefined);
    this.#parts.store.update({ blocked_at: undefined });
  }

  /** See `early-resume.ts`. */
  resumeEarly(): void {
    const { local, earlyResume } = this.#state;
    this.#state.enqueue(async () => {
      if (!this.#parts.store.isActive || !local.session) return;
      const engine = await earlyResume.begin(local.session, () => local.record());
      if (engine) this.#noteResume(engine, monotonic());
    });
  }

  /**
   * Makes one attempt to resume the replica without a promote action. See `busy-failover.ts`.
   * @returns false if there is no replica to resume, or if Pacemaker has started an action meanwhile
   * @throws AgentError as a promote does
   */
  resumeWhileBusy(): Promise<boolean> {
    const [{ store, stateStore }, { local, earlyResume }] = [this.#parts, this.#state];
    return this.#state.queue.run(async () => {
      if (!store.isActive || store.model.operations.length > 0) return false;
      const end = store.begin('promote');
      try {
        const snapshot = queryFailover(this.#parts);
        const engine = await local.observe(this.#state.requireSession());
        const seen_at = monotonic();
        const decision = this.#decide(engine, await stateStore.saveAfter(engine));
        if (engine.state !== 'in-sync' || decision.kind !== 'hot') return false;
        const unfenced = await this.#verifyExclusive(decision, engine, snapshot);
        await earlyResume.markPending(() => local.record());
        await this.#resume(engine, decision, unfenced, limits.engine_command_ms);
        this.#noteResume(engine, seen_at);
        this.#logPromotion(decision, unfenced);
        this.#state.health.forget();
        return true;
      } finally {
        end();
        this.#state.refreshSoon();
      }
    });
  }

  /** @param engine the status from before the resume. A parked guest has not left this node. */
  #noteResume({ state, peer }: EngineStatus, seen_at: number): void {
    if (state === 'parked') return;
    const kind = state === 'handed-over' ? 'move' : 'failover';
    this.#parts.store.emit('started', { kind, from: peer.node, heard_at: seen_at - peer.silence_ms });
  }

  #logPromotion({ kind: mode, generation }: Start, unfenced: string | undefined): void {
    const fields = { mode, generation, ...(unfenced !== undefined && { before_fencing: true }) };
    this.#parts.log.info(fields, 'promoted');
  }

  async #promoteOnce(deadline: number): Promise<Promoted> {
    this.#isCold = false;
    const session = this.#state.requireSession();
    const { stateStore } = this.#parts;
    const max_ms = Math.min(deadline - monotonic() - limits.promote_reserve_ms, limits.cluster_tool_max_ms);
    const snapshot = queryCluster(this.#parts, 'others', { max_ms });
    const wasPending = await this.#state.endEarlyResume();
    const engine = await this.#state.local.observe(session);
    const seen_at = monotonic();
    // If the guest already runs, do not wait for a state write.
    const durable = engine.role === 'primary' ? stateStore.known() : await stateStore.saveAfter(engine);
    const isAnswered = engine.state !== 'empty' || (await this.#state.bootWatch.query());
    const decision = this.#decide(engine, durable);
    if (decision.kind === 'already') {
      if (wasPending) void transferConstraint(this.#parts, engine, snapshot);
      return 'already';
    }
    if (decision.kind === 'refuse')
      throw new AgentError(isAnswered ? 'refused' : 'unavailable', decision.reason);
    const { kind: mode, generation, sync } = decision;
    this.#isCold = mode === 'cold';
    if (this.#isCold) await this.#state.bootWatch.gate.claimant.acquire();
    const unfenced = await this.#verifyExclusive(decision, engine, snapshot);
    const timeoutMs = Math.max(deadline - monotonic(), 1);
    if (mode === 'hot') {
      await this.#resume(engine, decision, unfenced, timeoutMs);
      this.#noteResume(engine, seen_at);
    } else {
      const { is_forced } = this.#state.bootWatch.evidence;
      const states = [durable, ...this.#state.bootWatch.peers.values()].filter((one) => one !== undefined);
      await stateStore
        .beginGeneration({ generation, sync, journal: undefined }, () =>
          session.promote('cold', generation, timeoutMs),
        )
        .catch((error: unknown) => {
          // No replica is at stake, so the node waits for its disks outside this action.
          throw error instanceof EngineRefusal
            ? new AgentError('refused', error.message, { cause: error })
            : error;
        });
      this.#parts.store.emit('started', { kind: 'cold-boot', states, is_forced });
    }
    this.#logPromotion(decision, unfenced);
    return mode;
  }

  /** @param unfenced the old primary, if the witness's grant replaces its fencing */
  async #resume(
    engine: EngineStatus,
    { generation, sync }: NewGeneration,
    unfenced: string | undefined,
    timeoutMs: number,
  ): Promise<void> {
    const session = this.#state.requireSession();
    const { stateStore, witness } = this.#parts;
    const begun = { generation, sync };
    if (unfenced === undefined) {
      witness.reportLatePromotion();
      // Only a parked guest needs its journal. That of an interrupted promotion would overwrite later writes.
      const late = engine.state === 'parked' ? begun : { ...begun, journal: undefined };
      const resume = () => resumeGuest(session, stateStore, late, timeoutMs);
      // A primary that has handed the guest over cannot use the grant.
      await (engine.state === 'in-sync' ? witness.tickets.withGrant('proven', resume) : resume());
      return;
    }
    await this.#state.journal.resumeWith(engine, (journal) => {
      const early = { ...begun, outdated_through: engine.generation, journal: journal && engine.generation };
      return witness.tickets.withGrant('early', () =>
        resumeGuest(session, stateStore, early, timeoutMs, { journal }),
      );
    });
    this.#parts.store.holdCibWrites(limits.cib_hold_promotion_ms);
    this.#parts.store.update({ unfenced: { node: unfenced, at: monotonic() } });
  }

  /**
   * Verifies that no other node runs the guest or has a later generation (I3).
   * @returns the old primary if it is not fenced yet, so that the promotion needs the witness's grant instead
   * @throws AgentError unavailable: not proven yet; refused: promotion is forbidden
   */
  async #verifyExclusive(
    { kind, generation }: Start,
    engine: EngineStatus,
    snapshot: Promise<ClusterSnapshot>,
  ): Promise<string | undefined> {
    const coldGeneration = kind === 'cold' ? generation : undefined;
    const promotion = await checkPromotion(this.#parts, engine, await snapshot, coldGeneration);
    if (promotion.kind === 'allow') return 'unfenced' in promotion ? promotion.unfenced : undefined;
    if (promotion.kind === 'retry' && promotion.blocker)
      throw new BlockedPromotion(promotion.reason, promotion.blocker);
    throw new AgentError(promotion.kind === 'retry' ? 'unavailable' : 'refused', promotion.reason);
  }
}
