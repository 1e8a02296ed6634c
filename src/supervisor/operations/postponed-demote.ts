// Keeps a guest running whose new replica needs longer than the demote timeout. The stop after that demote would shut it down.
//
//   1. Shortly before the timeout, the supervisor makes the resource unmanaged. The demote returns, and the guest keeps running.
//   2. The supervisor requests a probe, from which Pacemaker learns that the instance is still promoted.
//   3. When the sync has ended, the resource becomes managed again, and Pacemaker repeats the demote.
//
// If the postponement expires first, the repeated demote begins another one. The other node has no complete replica
// meanwhile, and this node's state attribute says that it runs the guest. The Unpromoted role before step 2 is therefore no proof.
import { setTimeout as sleep } from 'node:timers/promises';
import { monotonic } from '../../common/clock.js';
import { messageOf } from '../../common/error.js';
import { limits } from '../../common/limits.js';
import { runsGuest, type EngineStatus } from '../../engine/messages.js';
import { clusterView } from '../../pacemaker/dc-query.js';
import { pendingActions } from '../../pacemaker/pending-actions.js';
import { endPostponement, postpone } from '../../pacemaker/postponement.js';
import { simulate } from '../../pacemaker/simulate.js';
import { tool } from '../../pacemaker/tools.js';
import { recordPromoted } from '../../pacemaker/workarounds/stale-monitor.js';
import type { SupervisorParts } from '../cluster/parts.js';
import type { EngineSession } from '../process/engine-session.js';

export class PostponedDemote {
  readonly #parts: SupervisorParts;
  #isProbeRequested = false;
  #syncSeenAt = -Infinity;

  constructor(parts: SupervisorParts) {
    this.#parts = parts;
  }

  /**
   * Waits for a sync in progress, and postpones the demote if the sync outlasts the wait. Never throws.
   * @param deadline the monotonic time at which the demote ends
   * @returns false if the caller must demote the guest
   */
  async begin(session: EngineSession, deadline: number): Promise<boolean> {
    const { launch, paths, store, log } = this.#parts;
    const end = monotonic() + (deadline - monotonic()) * limits.postpone_after_share;
    const query_ms = Math.ceil(Math.max((deadline - end) / 4, 1));
    try {
      const { state, peer } = await session.status();
      if (!this.#observeSync(state) || !(await this.#mayPostpone(peer.node, query_ms))) return false;
      while (monotonic() < end) {
        await sleep(limits.fencing_poll_ms);
        if (!this.#observeSync((await session.status()).state) || store.isIn('stop')) return false;
      }
      // The administrator may have disabled the resource or stopped the cluster during the wait.
      if (!(await this.#mayPostpone(peer.node, query_ms))) return false;
      await postpone(launch.resource, limits.postpone_ms);
    } catch (error) {
      log.warn(`failed to postpone the demote until the replica is complete: ${messageOf(error)}`);
      return false;
    }
    recordPromoted(paths.run_dir, true);
    this.#isProbeRequested = false;
    store.update({ demote_postponed_until: monotonic() + limits.postpone_ms });
    log.warn('the replica is not complete: the guest stays here, and the resource is unmanaged until it is');
    return true;
  }

  /** Takes the next step of a postponement. */
  async step(): Promise<void> {
    const { launch, store, log } = this.#parts;
    const { resource, node } = launch;
    const { demote_postponed_until = 0, observation } = store.model;
    const state = observation?.engine?.state;
    if (monotonic() < demote_postponed_until && state !== undefined && runsGuest(state)) {
      const isSyncing = this.#observeSync(state);
      if (this.#isProbeRequested && isSyncing) return;
      const { role } = (await clusterView(resource, node, limits.cluster_tool_ms)).nodes.get(node) ?? {};
      if (role === 'unpromoted' && !this.#isProbeRequested) {
        const args = ['--refresh', '--resource', resource, '--node', node];
        await tool('crm_resource', args, limits.record_bytes, limits.cluster_tool_max_ms);
        this.#isProbeRequested = true;
        return;
      }
      if (role !== 'promoted' || isSyncing) return;
    }
    await endPostponement(resource);
    const replica_wanted_until = monotonic() + limits.replica_request_ms;
    store.update({ demote_postponed_until: undefined, replica_wanted_until });
    log.info('Pacemaker manages the resource again');
  }

  /** Whether a sync is in progress. An interrupted one counts for a while, because the engine reconnects by itself. */
  #observeSync(state: EngineStatus['state']): boolean {
    if (state === 'syncing') this.#syncSeenAt = monotonic();
    else if (state !== 'solo' && state !== 'frozen') this.#syncSeenAt = -Infinity;
    return monotonic() < this.#syncSeenAt + limits.postpone_reconnect_ms;
  }

  /**
   * Only Pacemaker's demote action can be postponed, and only for a replica that stays in service. A node that shuts down
   * would leave an unmanaged guest behind.
   */
  async #mayPostpone(target: string | null, timeout_ms: number): Promise<boolean> {
    const { resource, node } = this.#parts.launch;
    const [pending, next] = await Promise.all([pendingActions(), simulate(timeout_ms)]);
    return (
      pending.some((one) => one.resource === resource && one.node === node && one.operation === 'demote') &&
      next.nodesOf(resource).some((other) => other === target) &&
      !next.outcome.nodes.some(({ name, shutdown }) => name === node && shutdown)
    );
  }
}
