import { setTimeout as sleep } from 'node:timers/promises';
import { monotonic } from '../../common/clock.js';
import { AgentError, messageOf } from '../../common/error.js';
import { limits } from '../../common/limits.js';
import type { EngineStatus } from '../../engine/messages.js';
import { forgetDegraded } from '../../pacemaker/workarounds/degraded-monitors.js';
import { parseNodeState } from '../../state/attribute.js';
import { chooseSwapGeneration } from './swap-generation.js';
import { awaitTarget } from './await-target.js';
import { mayMissPromote } from './blocked-promotion.js';
import { demotionAfterPromote } from './omitted-demote.js';
import { PostponedDemote } from './postponed-demote.js';
import { reconnectForSwitchover } from './reconnect.js';
import { recordForcedOff } from '../../state/forced-off.js';
import type { ShutdownPlan } from '../health/stop-unhealthy-guest.js';
import type { EngineSession } from '../process/engine-session.js';
import { offeredScore } from '../model/score-attribute.js';
import { diskFailoverTarget } from '../health/hanging-disks.js';
import type { SettingsReconciler } from '../settings/settings-reconciler.js';
import type { InstanceParts } from '../fencing/instance-parts.js';
import { mergeJournal } from '../fencing/merge-journal.js';

/** `is_final`: no node will be promoted. A replica would only let the nodes pass the guest back and forth. */
type DemotePlan = ShutdownPlan & { readonly is_final?: boolean };

/** `leave` ends the operation for the fencing steps, which then use the main queue again. */
type Demotion = DemotePlan & { readonly leave: () => void };

/** Runs the demote operation. It occupies the queue and may wait for fencing steps, which run concurrently. */
export class Demoter {
  readonly #postponed: PostponedDemote;
  readonly #parts: InstanceParts;
  readonly #state: InstanceParts['state'];
  readonly #settings: SettingsReconciler;

  constructor(parts: InstanceParts, settings: SettingsReconciler) {
    this.#postponed = new PostponedDemote(parts);
    this.#parts = parts;
    this.#state = parts.state;
    this.#settings = settings;
  }

  demote(until: DemotePlan): Promise<'postponed' | undefined> {
    const { store } = this.#parts;
    const [leave, end] = [store.begin('demote'), store.begin('end-demote')];
    store.watchFencing();
    return this.#state.queue
      .run(() => this.#demote({ ...until, leave }))
      .finally(leave)
      .finally(() => {
        store.update({ replica_wanted_until: undefined });
        end();
      });
  }

  /** Persists the engine state during a demote, which may be waiting for a new replica to be admitted. */
  persistSoon(): void {
    const { session } = this.#state.local;
    if (!session) return;
    void this.#state
      .exclusively(async () => {
        // The reports must not stand still during a long wait.
        if (this.#parts.store.model.move_wait === 'in-demote') await this.#state.refresh();
        else await this.#state.persist(session, await session.status());
      })
      .catch((error: unknown) => {
        this.#parts.log.warn(messageOf(error));
      });
  }

  /** Runs while the guest has resumed before its promote. */
  async demoteIfUnwanted(): Promise<void> {
    const [{ launch, store, log }, { earlyResume, local }] = [this.#parts, this.#state];
    const outcome = await demotionAfterPromote(launch.resource, launch.node);
    const { since } = earlyResume;
    if (outcome === undefined || since === undefined || store.model.operations.length > 0) return;
    const isInGrace = local.seen?.state === 'protected' && monotonic() - since < limits.unpromoted_ms;
    if (outcome === 'pause' && isInGrace) return;
    log.warn({ outcome }, 'the scheduler does not promote this node; demoting the guest');
    await this.#demoteWithoutAction(outcome === 'pause');
  }

  /** See `postponed-demote.ts`. */
  async continuePostponement(): Promise<void> {
    if (await this.#postponed.step()) await this.#demoteWithoutAction(false);
  }

  async #demoteWithoutAction(is_final: boolean): Promise<void> {
    const end = monotonic() + limits.omitted_demote_ms;
    await this.demote({ mode: 'acpi', shutdown: end - limits.end_guest_reserve_ms, end, is_final });
  }

  async #demote(until: Demotion): Promise<'postponed' | undefined> {
    forgetDegraded(this.#parts.paths.run_dir);
    await this.#state.endEarlyResume();
    const { session } = this.#state.local;
    if (!session || this.#parts.store.model.phase !== 'running') {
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
      const result = await this.#demoteUnlessDisksHang(session, engine, until);
      if (result === 'postponed') return result;
      if (result !== undefined) {
        const reason = `the guest's disks are unresponsive: killed the guest to fail over to ${result.failoverNode}`;
        await this.#state.killGuest(new AgentError('engine-failed', reason));
        return;
      }
    }
    await this.#endDemotion(engine.role);
    return undefined;
  }

  async #endDemotion(had: EngineStatus['role']): Promise<void> {
    if (had === 'secondary') {
      if (this.#parts.store.model.has_promotion_failed) this.#renewScoreLater();
      this.#parts.store.update({ has_promotion_failed: false });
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
      this.#state.enqueue(async () => {
        const isCandidate = offeredScore(this.#parts.attributes.wanted('score')) !== null;
        if (!this.#parts.store.isActive || !isCandidate || this.#state.local.wasPromoted) return;
        await this.#state.dropScore();
        this.#state.publish();
      });
    }, limits.promote_again_ms);
  }

  /** @returns the node to fail over to, if hung disks block the switchover */
  async #demoteUnlessDisksHang(
    session: EngineSession,
    engine: EngineStatus,
    until: Demotion,
  ): Promise<{ readonly failoverNode: string } | 'postponed' | undefined> {
    let isOver = false;
    const demotion = this.#demotePrimary(session, engine, until).finally(() => {
      isOver = true;
    });
    const check = async (): Promise<string | undefined> => {
      const seen = await this.#state.local.observe(session);
      return await diskFailoverTarget(this.#parts, seen);
    };
    const hangs = async () => {
      for (;;) {
        await sleep(limits.tick_ms);
        if (isOver) return undefined;
        const failoverNode = await check().catch(() => undefined);
        if (failoverNode !== undefined) return { failoverNode };
      }
    };
    // Ignore a switchover error that arrives after the disk check has won the race.
    demotion.catch(() => undefined);
    return await Promise.race([demotion, hangs()]);
  }

  /** A powered-off or unprotected guest remains the newest copy. Only a switchover makes it outdated. */
  async #demotePrimary(
    session: EngineSession,
    engine: EngineStatus,
    until: Demotion,
  ): Promise<'postponed' | undefined> {
    const { cluster, stateStore, paths } = this.#parts;
    await this.#state.persist(session, engine);
    const onForcedOff = (): Promise<void> => recordForcedOff(paths);
    const ended = await this.#state.health.stopIfUnhealthy(session, engine, { ...until, onForcedOff });
    if (ended) {
      await stateStore.saveAfter(ended);
      return;
    }
    if (engine.state === 'ended') return;
    if (until.is_final) return this.#handOver(session, until, undefined, false);
    // Pacemaker schedules its next action by the score. Remove it while the guest still runs, to keep the downtime
    // short.
    let swapGeneration: number | undefined;
    if (engine.state === 'protected') {
      [, swapGeneration] = await Promise.all([
        this.#state.dropScore(),
        chooseSwapGeneration(cluster, engine.peer.node, stateStore.known().generation),
        awaitTarget(session, this.#parts.launch, monotonic() + (until.end - monotonic()) / 2),
      ]);
    }
    const mayGetReplica = !engine.journal || (await this.#mayGetReplicaAfterMerge(session));
    if (mayGetReplica && engine.state !== 'protected') {
      await reconnectForSwitchover(this.#parts, session, this.#settings, until.end);
      if (await this.#postponed.begin(until.end)) return 'postponed';
    }
    return this.#handOver(session, until, swapGeneration, mayGetReplica);
  }

  /** Pacemaker starts no other transition during a demote, so it neither retries a fencing nor starts an instance. */
  async #mayGetReplicaAfterMerge(session: EngineSession): Promise<boolean> {
    const { launch, cluster } = this.#parts;
    const states = await cluster.attribute('node_state');
    const hasInstance = (peer: string) => parseNodeState(states.get(peer))?.role === 'secondary';
    if (states.has(launch.node) && !launch.peers.some(hasInstance)) return false;
    // The fencing may have ended since the last poll.
    await mergeJournal(this.#parts);
    return (await session.status()).journal?.state !== 'waiting';
  }

  /**
   * Hands the guest over to the secondary, which may be unreachable if the guest is frozen. The fencing coordinator
   * runs concurrently. Once no peer can resume the guest, it stays here for a later promote or stop.
   */
  async #handOver(
    session: EngineSession,
    until: Demotion,
    swapGeneration: number | undefined,
    mayGetReplica: boolean,
  ): Promise<undefined> {
    const { launch, stateStore, store, log } = this.#parts;
    const leftMs = Math.max(until.end - monotonic(), 1);
    const outcome = await session.demote(leftMs, swapGeneration, mayGetReplica ? leftMs : 1);
    log.info({ outcome }, 'demoted');
    // Drain concurrent fencing steps, so that the demote writes state.json last.
    until.leave();
    await this.#state.duringDemotion.run(() => Promise.resolve());
    // After a role reversal this engine holds the replica, unless it has died since.
    const replica = outcome === 'swapped' ? await session.status().catch(() => undefined) : undefined;
    if (replica) {
      await stateStore.saveAfter(replica);
      if (await mayMissPromote(launch.resource, launch.node, replica.peer.node ?? ''))
        store.update({ blocked_at: monotonic() });
      return;
    }
    // A guest that powered off meanwhile has ended its generation, so this node may boot it again.
    const { sync: left, generation } = stateStore.known();
    const hasEnded =
      outcome === 'discarded' && (left === 'clean' || store.model.ended_generation === generation);
    const sync = hasEnded ? 'clean' : 'outdated';
    await stateStore.save({ role: 'secondary', sync: outcome === 'parked' ? 'solo' : sync });
  }
}
