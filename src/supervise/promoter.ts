import { setTimeout as sleep } from 'node:timers/promises';
import { monotonic } from '../common/clock.js';
import { AgentError, messageOf } from '../common/error.js';
import { limits } from '../common/limits.js';
import type { EngineStatus } from '../engine/messages.js';
import { forgetDegraded } from '../pacemaker/degraded-monitors.js';
import { currentNvram } from './decide-nvram.js';
import { decidePromotion, type Begun, type Promotion } from './decide-promotion.js';
import type { DurableState } from './durable-state.js';
import { goOnHere } from './go-on-here.js';
import type { Guardian } from './guardian.js';
import { lookAt, type Look } from './look.js';
import type { ResourceState, SupervisorParts } from './resource-state.js';

/** `already`: the guest runs here. */
export type Promoted = 'hot' | 'cold' | 'already';

/** The retry delay for each transient error code. */
const PASSES = new Map<string | undefined, number>([
  ['state-unusable', limits.tick_ms],
  ['unavailable', limits.proof_poll_ms],
]);

/** Runs the promote operation, from the cluster query until the guest runs. */
export class Promoter {
  readonly #parts: SupervisorParts;
  readonly #state: ResourceState;
  readonly #guardian: Guardian;
  #isUnderWay = false;

  constructor(parts: SupervisorParts, state: ResourceState, guardian: Guardian) {
    this.#parts = parts;
    this.#state = state;
    this.#guardian = guardian;
  }

  get isUnderWay(): boolean {
    return this.#isUnderWay;
  }

  promote(timeoutMs: number): Promise<Promoted> {
    const deadline = monotonic() + timeoutMs;
    return this.#state.mailbox.run(async () => {
      const { ledger, score } = this.#parts;
      let how;
      try {
        how = await this.#track(deadline);
        if (how !== 'already') this.#state.health.forget();
        this.#state.local.notePromoted(true);
        forgetDegraded(this.#parts.paths.run_dir);
      } finally {
        // Wait for the score only if a state write failure removed it. A normal failover must not be delayed.
        if (score.wanted === null || !ledger.writable) await this.#state.publishScore();
      }
      // The guest runs and Pacemaker is waiting, so update the score and the record after replying.
      this.#state.refreshSoon();
      return how;
    });
  }

  /** Explains whether this node may cold-start the guest. Returns undefined unless the engine is empty. */
  async explainColdStart(): Promise<string | undefined> {
    const engine = await this.#state.requireSession().status();
    if (engine.state !== 'empty') return undefined;
    await this.#state.publisher.askPeerDisks();
    const { launch, ledger } = this.#parts;
    const decision = this.#decide(engine, ledger.known());
    return decision.kind === 'refuse'
      ? `${launch.node} may not boot the guest: ${decision.reason}`
      : `${launch.node} may boot the guest, unless another node holds the fencing constraint`;
  }

  #decide(engine: EngineStatus, durable: DurableState): Promotion {
    const { resource, node: me, boot_elsewhere, copies } = this.#parts.launch;
    return decidePromotion({
      ...{ resource, me, engine, durable, boot_elsewhere, blank_disks: copies === 'blank' },
      nvram: currentNvram(this.#parts.launch, durable),
      peer_disks: this.#state.publisher.peerDisks,
    });
  }

  /** Runs the promotion and records its progress and result. */
  async #track(deadline: number): Promise<Promoted> {
    this.#isUnderWay = true;
    this.#state.setPromotionFailed(true);
    try {
      const how = await this.#guardian.during(() => this.#promote(deadline));
      this.#state.setPromotionFailed(false);
      return how;
    } finally {
      this.#isUnderWay = false;
    }
  }

  /** Retries transient errors, because a failed promote makes Pacemaker stop what may be the last live copy. */
  async #promote(deadline: number): Promise<Promoted> {
    this.#parts.log.info('promoting');
    let obstacle: string | undefined;
    for (;;) {
      try {
        return await this.#promoteOnce(deadline);
      } catch (error) {
        const pause = PASSES.get(error instanceof AgentError ? error.code : undefined);
        const patience = deadline - monotonic() - limits.promote_reserve_ms - limits.tick_ms;
        if (pause === undefined || patience < 0) throw error;
        // Retries run several times a second, so log only changes.
        if (messageOf(error) !== obstacle) {
          obstacle = messageOf(error);
          this.#parts.log.warn({ obstacle }, 'promotion is blocked; retrying');
        }
        await sleep(pause);
        if (!this.#state.isActive) throw error;
      }
    }
  }

  async #promoteOnce(deadline: number): Promise<Promoted> {
    const session = this.#state.requireSession();
    const { launch, ledger, log } = this.#parts;
    const look = lookAt(launch, 'others');
    const wasAhead = await this.#state.endEarlyResume();
    const engine = await this.#state.local.observe(session);
    // If the guest already runs, do not wait for a state write.
    const durable = engine.role === 'primary' ? ledger.known() : await ledger.saveAfter(engine);
    const isAnswered = engine.state !== 'empty' || (await this.#state.publisher.askPeerDisks());
    const decision = this.#decide(engine, durable);
    if (decision.kind === 'already') {
      if (wasAhead) void this.#guardian.succeed(engine, look);
      return 'already';
    }
    if (decision.kind === 'refuse')
      throw new AgentError(isAnswered ? 'refused' : 'unavailable', decision.reason);
    const { kind: mode, generation, sync } = decision;
    await this.#proveAlone(decision, engine, look);
    const timeoutMs = Math.max(deadline - monotonic(), 1);
    if (mode === 'hot') await goOnHere(session, ledger, { generation, sync }, timeoutMs);
    else {
      await ledger.beginGeneration({ generation, sync }, () =>
        session.promote('cold', generation, timeoutMs),
      );
    }
    log.info({ mode, generation }, 'promoted');
    return mode;
  }

  /**
   * Verifies that no other node runs the guest or has a later generation (I3).
   * @throws AgentError unavailable: not proven yet; refused: promotion is forbidden
   */
  async #proveAlone(
    { kind, generation }: { readonly kind: 'hot' | 'cold' } & Begun,
    engine: EngineStatus,
    look: Promise<Look>,
  ): Promise<void> {
    const promotion = await (kind === 'cold'
      ? this.#guardian.judgeColdStart(engine, generation, look)
      : this.#guardian.judgePromotion(engine, look));
    if (promotion.kind === 'allow') return;
    throw new AgentError(promotion.kind === 'retry' ? 'unavailable' : 'refused', promotion.reason);
  }
}
