// Keeps a guest running until its new replica is complete. The stop after an earlier demote would shut it down.
// The demote waits for the sync. If the sync outlasts the demote's timeout, the supervisor makes Pacemaker repeat the demote:
//
//   1. It puts its node in maintenance. The demote returns, and the guest keeps running.
//   2. It requests a probe, from which Pacemaker learns that the instance is still promoted.
//   3. It ends the maintenance as soon as Pacemaker has done its work on the other nodes.
//
// This node's state attribute says that it runs the guest. The Unpromoted role before step 2 is therefore no proof.
import { setTimeout as sleep } from 'node:timers/promises';
import { monotonic } from '../../common/clock.js';
import { messageOf } from '../../common/error.js';
import { limits } from '../../common/limits.js';
import type { Element } from '../../common/xml.js';
import { runsGuest } from '../../engine/messages.js';
import { decideWaitingDemote } from '../../fencing/scheduled-steps.js';
import { nodeElement } from '../../pacemaker/cib.js';
import { clusterView } from '../../pacemaker/dc-query.js';
import { pendingActions } from '../../pacemaker/pending-actions.js';
import { endPostponement, postpone, postponementOf } from '../../pacemaker/postponement.js';
import { controllerState, IDLE, requestProbe } from '../../pacemaker/report-failure.js';
import { simulate } from '../../pacemaker/simulate.js';
import { cibConfiguration } from '../../pacemaker/tools.js';
import { recordPromoted } from '../../pacemaker/workarounds/stale-monitor.js';
import type { InstanceParts } from '../fencing/instance-parts.js';

export class PostponedDemote {
  readonly #parts: InstanceParts;
  #syncSeenAt: number | undefined;

  constructor(parts: InstanceParts) {
    this.#parts = parts;
  }

  /**
   * Waits for a sync in progress, and postpones the demote if it cannot wait any longer. Never throws.
   * @param deadline the monotonic time at which the demote ends
   * @returns false if the caller must demote the guest
   */
  async begin(deadline: number): Promise<boolean> {
    const { launch, paths, store, log } = this.#parts;
    const { resource, node } = launch;
    const end = monotonic() + (deadline - monotonic()) * limits.postpone_after_share;
    const query_ms = Math.ceil(Math.max((deadline - end) / 4, 1));
    const pause_ms = Math.min(limits.postpone_poll_ms, query_ms);
    try {
      // Only Pacemaker's own demote action can be repeated.
      const own = (await pendingActions()).filter((one) => one.resource === resource && one.node === node);
      if (!own.some(({ operation }) => operation === 'demote')) return false;
      for (;;) {
        const next = await this.#decide(query_ms);
        if (next === 'demote') return false;
        if (next === 'postpone' || monotonic() + pause_ms >= end) break;
        await sleep(pause_ms);
      }
      store.update({ move_wait: 'postponed' });
      await postpone(resource, node, limits.postpone_ms);
      // Pacemaker would leave the guest behind if it began to stop on this node just before the maintenance.
      await sleep(pause_ms);
      if ((await this.#decide(query_ms)) === 'demote') {
        await this.#end();
        return false;
      }
    } catch (error) {
      log.warn(`failed to postpone the demote until the replica is complete: ${messageOf(error)}`);
      return false;
    } finally {
      if (store.model.move_wait === 'in-demote') store.update({ move_wait: undefined });
    }
    recordPromoted(paths.run_dir, true);
    log.warn('the replica is not complete: the guest stays here, and Pacemaker repeats the demote');
    return true;
  }

  /** A scheduler that does not answer is no reason to end the guest. */
  async #decide(timeout_ms: number): Promise<'demote' | 'wait' | 'postpone'> {
    const { launch, store, log } = this.#parts;
    const { state } = await this.#parts.state.requireSession().status();
    if (state === 'syncing') this.#syncSeenAt = monotonic();
    else if (state !== 'solo' && state !== 'frozen') return 'demote';
    // The engine reconnects by itself after an interruption.
    const isOver = monotonic() > (this.#syncSeenAt ?? -Infinity) + limits.postpone_reconnect_ms;
    if (isOver || store.isIn('stop')) return 'demote';
    store.update({ move_wait: store.model.move_wait ?? 'in-demote' });
    try {
      const next = await simulate(timeout_ms, `${launch.resource}_demote_0@${launch.node}`);
      return decideWaitingDemote(next, launch);
    } catch (error) {
      log.warn(`failed to ask the scheduler whether the guest must still move: ${messageOf(error)}`);
      return 'wait';
    }
  }

  /** Takes over a postponement that an earlier supervisor has left in the CIB. */
  adopt(cib: Element): void {
    const { launch, store } = this.#parts;
    const own = nodeElement(cib, launch.node);
    if (own && postponementOf(own, launch.resource)) store.update({ move_wait: 'postponed' });
  }

  /**
   * Takes the next step of a postponement. The CIB has its whole state.
   * @returns whether the caller must demote the guest now
   */
  async step(): Promise<boolean> {
    const { launch, store } = this.#parts;
    const { resource, node } = launch;
    const state = store.model.observation?.engine?.state;
    const isActive = postponementOf(await cibConfiguration(), resource) === 'active';
    if (isActive && state !== undefined && runsGuest(state)) {
      // If the sync ends before the probe, Pacemaker promotes the replica. That promote waits for the switchover.
      const isPromoting = (await pendingActions()).some(
        (one) => one.resource === resource && one.operation === 'promote',
      );
      if (isPromoting && state === 'protected') return true;
      const { role } = (await clusterView(resource, node, limits.cluster_tool_ms)).nodes.get(node) ?? {};
      if (role === 'unpromoted') await requestProbe(resource, node);
      if (role !== 'promoted' || (await controllerState()) !== IDLE) return false;
    }
    await this.#end();
    return false;
  }

  async #end(): Promise<void> {
    const { launch, store, log } = this.#parts;
    await endPostponement(launch.resource);
    // The target may have restarted only just now, and an earlier supervisor may have seen the sync.
    this.#syncSeenAt = monotonic();
    store.update({ move_wait: undefined, replica_wanted_until: monotonic() + limits.replica_request_ms });
    log.info('Pacemaker manages this node again');
  }
}
