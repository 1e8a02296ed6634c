import { setTimeout as sleep } from 'node:timers/promises';
import { monotonic } from '../../common/clock.js';
import { AgentError, messageOf } from '../../common/error.js';
import { limits } from '../../common/limits.js';
import type { EngineStatus } from '../../engine/messages.js';
import { forgetDegraded } from '../../pacemaker/degraded-monitors.js';
import { chooseSwapGeneration } from './swap-generation.js';
import { awaitTarget } from './await-target.js';
import type { ShutdownPlan } from '../health/stop-unhealthy-guest.js';
import type { EngineSession } from '../process/engine-session.js';
import { offeredScore } from '../model/score-attribute.js';
import type { FencingCoordinator } from '../fencing/fencing-coordinator.js';
import { diskFailoverTarget } from '../health/hanging-disks.js';
import type { ResourceState, SupervisorParts } from '../instance/resource-state.js';

/** Runs the demote operation. It occupies the queue and may wait for fencing steps, which run concurrently. */
export class Demoter {
  readonly #parts: SupervisorParts;
  readonly #state: ResourceState;
  readonly #coordinator: FencingCoordinator;
  /** The generation in which the guest powered off. */
  #endedGeneration: number | undefined;

  constructor(parts: SupervisorParts, state: ResourceState, coordinator: FencingCoordinator) {
    this.#parts = parts;
    this.#state = state;
    this.#coordinator = coordinator;
  }

  noteEnded(generation: number): void {
    this.#endedGeneration = generation;
  }

  demote(until: ShutdownPlan): Promise<void> {
    this.#state.setDemoting(true);
    void this.#coordinator.watch();
    return this.#state.queue
      .run(() => this.#demote(until))
      .finally(() => {
        this.#state.setDemoting(false);
      });
  }

  async #demote(until: ShutdownPlan): Promise<void> {
    const session = await this.#beginDemotion();
    if (!session) {
      // A dead guest counts as demoted. From now on, monitor reports "not running".
      await this.#state.killGuest();
      return;
    }
    const engine = await this.#state.local.observe(session).catch((error: unknown) => messageOf(error));
    if (typeof engine === 'string' || engine.data_thread_idle_ms > limits.data_thread_stuck_ms) {
      const why = typeof engine === 'string' ? engine : "the engine's data thread is stuck";
      const reason = `${why}: killed the engine to allow a failover`;
      await this.#state.killGuest(new AgentError('engine-failed', reason));
      return;
    }
    if (engine.role === 'primary') {
      const failoverNode = await this.#demoteUnlessDisksHang(session, engine, until);
      if (failoverNode !== undefined) {
        const reason = `the guest's disks are unresponsive: killed the guest to fail over to ${failoverNode}`;
        await this.#state.killGuest(new AgentError('engine-failed', reason));
        return;
      }
    }
    await this.#endDemotion(engine.role);
  }

  /** @returns the session, or undefined if no engine is running */
  async #beginDemotion(): Promise<EngineSession | undefined> {
    forgetDegraded(this.#parts.paths.run_dir);
    await this.#state.endEarlyResume();
    return this.#state.phase === 'running' ? this.#state.local.session : undefined;
  }

  async #endDemotion(had: EngineStatus['role']): Promise<void> {
    if (had === 'secondary') {
      if (this.#state.takePromotionFailure()) this.#renewScoreLater();
      return;
    }
    this.#state.local.notePromoted(false);
    this.#state.health.forget();
    await this.#state.publishScore();
  }

  /** Renews the score after a failed promote. With on-fail=demote, Pacemaker retries only when something changes. */
  #renewScoreLater(): void {
    setTimeout(() => {
      // Queue behind any promotion, because a running guest must never lose its score.
      void this.#state.queue.run(() => {
        const { score } = this.#parts.attributes.of;
        const isCandidate = offeredScore(score.wanted) !== null && !this.#state.local.wasPromoted;
        if (this.#state.isActive && isCandidate) score.renew();
        return Promise.resolve();
      });
    }, limits.promote_again_ms);
  }

  /** @returns the node to fail over to, if hung disks block the switchover */
  async #demoteUnlessDisksHang(
    session: EngineSession,
    engine: EngineStatus,
    until: ShutdownPlan,
  ): Promise<string | undefined> {
    let isOver = false;
    const demotion = this.#demotePrimary(session, engine, until).finally(() => {
      isOver = true;
    });
    const check = async (): Promise<string | undefined> => {
      const seen = await this.#state.local.observe(session);
      return await diskFailoverTarget(this.#parts.launch, seen);
    };
    const hangs = async (): Promise<string | undefined> => {
      for (;;) {
        await sleep(limits.tick_ms);
        if (isOver) return undefined;
        const failoverNode = await check().catch(() => undefined);
        if (failoverNode !== undefined) return failoverNode;
      }
    };
    // Ignore a switchover error that arrives after the disk check has won the race.
    demotion.catch(() => undefined);
    return await Promise.race([demotion.then(() => undefined), hangs()]);
  }

  /** A powered-off or unprotected guest remains the newest copy. Only a switchover makes it outdated. */
  async #demotePrimary(session: EngineSession, engine: EngineStatus, until: ShutdownPlan): Promise<void> {
    const { launch, stateStore } = this.#parts;
    const { score } = this.#parts.attributes.of;
    await this.#state.persist(session, engine);
    const ended = await this.#state.health.stopIfUnhealthy(session, engine, until);
    if (ended) {
      await stateStore.saveAfter(ended);
      return;
    }
    if (engine.state === 'ended') return;
    // Pacemaker schedules its next action by the score. Remove it while the guest still runs, to keep the downtime
    // short.
    let swapGeneration: number | undefined;
    if (engine.state === 'protected') {
      score.want(null);
      [swapGeneration] = await Promise.all([
        chooseSwapGeneration(launch.resource, engine.peer.node, stateStore.known().generation),
        score.settle(limits.cluster_tool_ms),
        awaitTarget(session, this.#coordinator, monotonic() + (until.end - monotonic()) / 2),
      ]);
    }
    await this.#handOver(session, until, swapGeneration);
  }

  /**
   * Hands the guest over to the secondary, which may be unreachable if the guest is frozen. The fencing coordinator
   * runs concurrently. Once no peer can resume the guest, it stays here for a later promote or stop.
   */
  async #handOver(
    session: EngineSession,
    until: ShutdownPlan,
    swapGeneration: number | undefined,
  ): Promise<void> {
    const { stateStore, log } = this.#parts;
    const outcome = await session.demote(Math.max(until.end - monotonic(), 1), swapGeneration);
    log.info({ outcome }, 'demoted');
    // Drain concurrent fencing steps, so that the demote writes state.json last.
    this.#state.setDemoting(false);
    await this.#state.drainDemotionTasks();
    // After a role reversal this engine holds the replica, unless it has died since.
    const replica = outcome === 'swapped' ? await session.status().catch(() => undefined) : undefined;
    if (replica) {
      await stateStore.saveAfter(replica);
      return;
    }
    // A guest that powered off meanwhile has ended its generation, so this node may boot it again.
    const { sync: left, generation } = stateStore.known();
    const hasEnded = outcome === 'discarded' && (left === 'clean' || this.#endedGeneration === generation);
    const sync = hasEnded ? 'clean' : 'outdated';
    await stateStore.save({ role: 'secondary', sync: outcome === 'parked' ? 'solo' : sync });
  }
}
