// Keeps a guest running until its new replica is complete. The stop after an earlier demote would shut it down.
// The demote waits for the sync. If it holds other actions up or nears its timeout, the supervisor makes Pacemaker repeat it:
//
//   1. It puts its node in maintenance. The demote returns, and the guest keeps running.
//   2. It requests a probe, from which Pacemaker learns that the instance is still promoted.
//   3. It ends the maintenance as soon as Pacemaker has done its work on the other nodes.
//
// Pacemaker sends the stop if the maintenance is missing before step 2. The stop action then takes step 1 in the same way.
//
// This node's state attribute says that it runs the guest. The role that Pacemaker records before step 2 is therefore no proof.
import { setTimeout as sleep } from 'node:timers/promises';
import { monotonic } from '../../common/clock.js';
import { messageOf } from '../../common/error.js';
import { limits } from '../../common/limits.js';
import { SerialQueue } from '../../common/serial-queue.js';
import { runsGuest } from '../../engine/messages.js';
import { clusterView } from '../../pacemaker/dc-query.js';
import {
  awaitMaintenance,
  holdMaintenance,
  maintenanceLease,
  releaseMaintenance,
} from '../../pacemaker/node-maintenance.js';
import { pendingActions, type PendingAction } from '../../pacemaker/pending-actions.js';
import { controllerState, IDLE, requestProbe } from '../../pacemaker/report-failure.js';
import { recordPromoted } from '../../pacemaker/workarounds/stale-monitor.js';
import { readRepeatableAction, type RepeatableAction } from '../../state/repeatable-action.js';
import type { InstanceParts } from '../fencing/instance-parts.js';
import { MoveWait } from './move-wait.js';

export class PostponedDemote {
  readonly #parts: InstanceParts;
  readonly #wait: MoveWait;
  /** A step must not end the maintenance of the next action. */
  readonly #queue = new SerialQueue();
  #endsAt = -Infinity;
  #isProbed = false;

  /** Takes over the postponement of an earlier supervisor. */
  constructor(parts: InstanceParts) {
    this.#parts = parts;
    this.#wait = new MoveWait(parts);
    if (maintenanceLease(parts.paths) !== undefined) this.#markPostponed();
  }

  /**
   * Waits for a sync in progress, and postpones the demote if it cannot wait any longer. Never throws.
   * @param deadline the monotonic time at which the demote ends
   * @returns false if the caller must demote the guest
   */
  async begin(deadline: number): Promise<boolean> {
    const { paths, store, log } = this.#parts;
    const action = await readRepeatableAction(paths);
    if (action === undefined) return false;
    try {
      if (!(await this.#queue.run(() => this.#postpone(action, deadline)))) return false;
    } catch (error) {
      log.warn(`failed to postpone the ${action} until the replica is complete: ${messageOf(error)}`);
      return false;
    } finally {
      if (store.model.move_wait === 'in-demote') store.update({ move_wait: undefined });
    }
    recordPromoted(paths.run_dir, true);
    log.warn(
      { action },
      'the replica is not complete: the guest stays here, and Pacemaker repeats the demote',
    );
    return true;
  }

  async #postpone(action: RepeatableAction, deadline: number): Promise<boolean> {
    const { log } = this.#parts;
    const end = monotonic() + (deadline - monotonic()) * limits.postpone_after_share;
    const query_ms = Math.ceil(Math.max((deadline - end) / 4, 1));
    const held = await this.#wait.wait(end, query_ms);
    if (!held) return this.#giveUp();
    log.info({ actions: held.ready }, `postponing the ${action}`);
    this.#markPostponed();
    // After a demote, the steps and the stop can still begin the maintenance.
    if (!(await this.#enterMaintenance(deadline - 3 * query_ms)) && action === 'stop') return this.#giveUp();
    // Pacemaker would leave the guest behind if it began to stop on this node just before the maintenance.
    await sleep(Math.min(limits.postpone_recheck_ms, query_ms));
    return (await this.#wait.isStillWaiting(query_ms)) || this.#giveUp();
  }

  /** Tries until the monotonic time `until`, because the cluster may be replacing a lost node. */
  async #enterMaintenance(until: number): Promise<boolean> {
    const { launch, paths, log } = this.#parts;
    for (;;) {
      try {
        await holdMaintenance(paths, launch.node);
        if (await awaitMaintenance(launch.node, true)) return true;
      } catch (error) {
        log.warn(`failed to put this node in maintenance: ${messageOf(error)}`);
      }
      if (monotonic() >= until) return false;
      await sleep(limits.postpone_step_ms);
    }
  }

  #markPostponed(): void {
    this.#endsAt = monotonic() + limits.postpone_ms;
    this.#isProbed = false;
    this.#parts.store.update({ move_wait: 'postponed' });
  }

  async #giveUp(): Promise<false> {
    this.#wait.forget();
    if (this.#parts.store.model.move_wait === 'postponed') await this.#end();
    return false;
  }

  /**
   * Takes the next step of a postponement.
   * @returns whether the caller must demote the guest now
   */
  step(): Promise<boolean> {
    return this.#queue.run(async () => {
      const { launch, paths, store } = this.#parts;
      const { move_wait, phase, observation, is_engine_hung } = store.model;
      if (move_wait !== 'postponed' || phase === 'starting') return false;
      const state = observation?.engine?.state;
      const isPromote = (one: PendingAction) =>
        one.resource === launch.resource && one.operation === 'promote';
      const isAlive = phase === 'running' && state !== 'ended' && !is_engine_hung;
      // Without the probe, Pacemaker could take the instance for stopped, and stop its storage.
      if (isAlive && monotonic() >= this.#endsAt) await requestProbe(launch.resource, launch.node);
      else if (isAlive) {
        // If the sync ends before the probe, Pacemaker promotes the replica. That promote waits for the switchover.
        if (state === 'protected' && (await pendingActions()).some(isPromote)) return true;
        await holdMaintenance(paths, launch.node);
        if (!(await this.#correctRole(state === undefined || runsGuest(state)))) return false;
      }
      await this.#end();
      return false;
    });
  }

  /** @returns whether Pacemaker knows the role of the instance, and has nothing left to do */
  async #correctRole(hasGuest: boolean): Promise<boolean> {
    const { resource, node } = this.#parts.launch;
    // The role is final only while no action runs. The probe could not start before that anyway.
    if ((await controllerState()) !== IDLE) return false;
    const { role } = (await clusterView(resource, node, limits.cluster_tool_ms)).nodes.get(node) ?? {};
    const isWrong = role === 'stopped' || (role === 'unpromoted' && hasGuest);
    if (!isWrong && (role !== 'unclear' || this.#isProbed)) return role !== undefined && role !== 'unknown';
    await requestProbe(resource, node);
    this.#isProbed = true;
    return false;
  }

  async #end(): Promise<void> {
    const { launch, paths, store, log } = this.#parts;
    await releaseMaintenance(paths, launch.node);
    store.update({ move_wait: undefined, replica_wanted_until: monotonic() + limits.replica_request_ms });
    log.info('the postponement of the demote has ended');
  }
}
