// Pacemaker starts no transition while a promote runs. A promote that waits would therefore block the next fencing attempt
// and the recovery of other resources. So it waits only while a fence action is pending, which blocks them anyway.
// Otherwise it fails, and the node offers no promotion score until the obstacle is gone.
//
// The promote does not request the fencing itself, because that would not end a wait for the witness. If the node kept its score,
// a DC that runs one action at a time would start the promote before the fence action again.
//
// The former primary of a switchover offers no score either, if a maintenance may keep Pacemaker from promoting the target.
// Pacemaker would promote this node instead, and that promote would wait for a guest that keeps running.
import { AgentError } from '../../common/error.js';
import { limits } from '../../common/limits.js';
import type { Element } from '../../common/xml.js';
import type { Blocker } from '../../fencing/promotion/clearance.js';
import { clusterView } from '../../pacemaker/dc-query.js';
import { needsFencing } from '../../pacemaker/early-promotion.js';
import { promoteHazardsOf } from '../../pacemaker/failed-promote.js';
import type { FencingRecord } from '../../pacemaker/fencing-history.js';
import { pendingActions } from '../../pacemaker/pending-actions.js';
import { readResourceSettings } from '../../pacemaker/resource-settings.js';

/** A promotion that must wait for another node. */
export class BlockedPromotion extends AgentError {
  readonly blocker: Blocker;

  constructor(reason: string, blocker: Blocker) {
    super('unavailable', reason);
    this.blocker = blocker;
  }
}

/** The queries throw if the cluster does not answer. */
export interface WaitQueries {
  readonly lastFencing: (node: string) => Promise<FencingRecord | undefined>;
  /** Reads the CIB's configuration section. */
  readonly configuration: () => Promise<Element>;
  readonly now: () => number;
}

/** Decides for one promote action when it stops waiting. */
export class PromotionWait {
  readonly #resource: string;
  readonly #queries: WaitQueries;
  /** The time of the first attempt, or of the last check that found a pending fence action. */
  #since: number | undefined;
  #hasSeenPending = false;
  #cib: Element | undefined;

  constructor(resource: string, queries: WaitQueries) {
    this.#resource = resource;
    this.#queries = queries;
  }

  /** Call this after each blocked attempt. Never throws: without an answer from the cluster, the wait continues. */
  async isOver(blocker: Blocker): Promise<boolean> {
    const { lastFencing, configuration, now } = this.#queries;
    this.#since ??= now();
    // The fence action of the same transition may not have reached the fencer yet.
    if (now() - this.#since < limits.blocked_promotion_ms) return false;
    try {
      this.#cib ??= await configuration();
      const vm = readResourceSettings(this.#cib, this.#resource);
      if (!vm || promoteHazardsOf(this.#cib, vm).length > 0) return false;
      // If the VM requires fencing, Pacemaker has no fence action left when it promotes.
      if (blocker.cause === 'fencing' && needsFencing(vm.meta('requires'))) return false;
      const status = (await lastFencing(blocker.node))?.status;
      if (status === 'pending') [this.#since, this.#hasSeenPending] = [now(), true];
      // The CIB records a successful fencing a moment after the fencer.
      const isFenced = status === 'success' && this.#hasSeenPending && blocker.cause === 'fencing';
      return status !== 'pending' && !isFenced;
    } catch {
      return false;
    }
  }
}

/** Whether the target is in maintenance, or runs a demote that it may postpone. Never throws. */
export async function mayMissPromote(resource: string, node: string, target: string): Promise<boolean> {
  try {
    const [{ nodes }, pending] = await Promise.all([
      clusterView(resource, node, limits.cluster_tool_ms),
      pendingActions(),
    ]);
    const hasDemote = pending.some((one) => one.node === target && one.operation === 'demote');
    return hasDemote || nodes.get(target)?.maintenance === true;
  } catch {
    return false;
  }
}
