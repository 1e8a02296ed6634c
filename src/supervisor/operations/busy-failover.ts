// Pacemaker starts no transition, and so no fencing and no promote, until each running action has ended. The action of
// another resource can last for minutes. Meanwhile, the supervisor takes the steps that the scheduler has chosen for this
// VM, and no others:
//
// 1. It asks the fencer to fence the lost peer. The controller records the result as it does for its own request.
// 2. It resumes the replica on the proofs of a promote. Pacemaker's promote later finds the guest running.
//
// Both steps may overlap with Pacemaker's own. The fencer merges equal requests, and a promote waits for the resume.
import { dirname } from 'node:path';
import { monotonic, wallClock } from '../../common/clock.js';
import { AgentError, messageOf } from '../../common/error.js';
import { limits } from '../../common/limits.js';
import { skipRepeats } from '../../common/skip-repeats.js';
import type { Element } from '../../common/xml.js';
import type { EngineStatus } from '../../engine/messages.js';
import { failoverProspect } from '../../fencing/promotion/clearance.js';
import { scheduledSteps } from '../../fencing/scheduled-steps.js';
import { isPromotedAfter } from '../../pacemaker/constraints.js';
import { lastFencings } from '../../pacemaker/fencing-history.js';
import { withoutOwnMaintenance } from '../../pacemaker/node-maintenance.js';
import { describeAction, pendingActions, type PendingAction } from '../../pacemaker/pending-actions.js';
import { controllerState, IDLE } from '../../pacemaker/report-failure.js';
import {
  areAttemptsUsedUp,
  fencingOptions,
  misleadsFencer,
  requestFencing,
} from '../../pacemaker/request-fencing.js';
import { cibConfiguration, fencingHistory } from '../../pacemaker/tools.js';
import { nextTransition, transitionAfter } from '../../pacemaker/simulate.js';
import type { GraphAction } from '../../pacemaker/transition-graph.js';
import { queryFailover } from '../cluster/snapshot.js';
import { collectEvidence } from '../fencing/collect-evidence.js';
import type { InstanceParts } from '../fencing/instance-parts.js';
import type { Promoter } from './promote.js';

export class BusyFailover {
  readonly #parts: InstanceParts;
  readonly #promoter: Promoter;
  /** When each pending action was first seen, by its description. */
  #firstSeen = new Map<string, number>();
  readonly #logOnce: (message: string) => void;

  constructor(parts: InstanceParts, promoter: Promoter) {
    this.#parts = parts;
    this.#promoter = promoter;
    this.#logOnce = skipRepeats(parts.log.warn.bind(parts.log));
  }

  /** Runs while the guest may be waiting for Pacemaker. The cheap queries come first, because every VM makes them. */
  async step(): Promise<void> {
    const { launch, store } = this.#parts;
    try {
      const [pending, fencings] = await Promise.all([pendingActions(), this.#pendingFencings()]);
      const own = pending.filter(
        ({ resource, node }) => resource === launch.resource && node === launch.node,
      );
      const others = pending.filter((one) => !own.includes(one)).map(describeAction);
      // If Pacemaker has begun the promotion, its request is about to arrive.
      const actions = own.some(({ operation }) => operation === 'promote') ? [] : [...others, ...fencings];
      const now = monotonic();
      this.#firstSeen = new Map(actions.map((action) => [action, this.#firstSeen.get(action) ?? now]));
      store.update({ busy_at: actions.length > 0 ? (store.model.busy_at ?? now) : undefined });
      const [waits_for] = [...this.#firstSeen].find(([, at]) => now - at >= limits.busy_action_ms) ?? [];
      if (waits_for !== undefined) await this.#overtake(waits_for, pending);
    } catch (error) {
      if (!(error instanceof AgentError)) throw error;
      this.#logOnce(`failed to fail over while Pacemaker is busy: ${error.message}`);
    }
  }

  /**
   * A fencing holds an armed replica up too, if its transition is aborted or runs one action at a time. A new DC knows
   * of no earlier action, so the fencing of the primary may be the only one that shows.
   */
  async #pendingFencings(): Promise<string[]> {
    const { witness, state } = this.#parts;
    if (witness.tickets.own?.stage !== 'armed' || state.local.seen?.state !== 'in-sync') return [];
    const records = [...lastFencings(await fencingHistory())];
    return records.flatMap(([node, { status }]) => (status === 'pending' ? [`the fencing of ${node}`] : []));
  }

  async #overtake(waits_for: string, pending: readonly PendingAction[]): Promise<void> {
    const { launch, log, state } = this.#parts;
    const engine = await state.requireSession().status();
    const peer = engine.peer.node ?? undefined;
    const isFencing = async (): Promise<boolean> => isPending(await fencingHistory(), peer);
    // A guest that already runs here can only wait for that fencing.
    if (engine.state !== 'in-sync' && (await isFencing())) return;
    const evidence = collectEvidence(this.#parts, engine, await queryFailover(this.#parts));
    const { clone, is_peer_lost, is_promotable } = failoverProspect(evidence, launch.resource);
    const needsFencing = is_peer_lost && !(await isFencing());
    if (clone === undefined || !(needsFencing || is_promotable)) return;
    // The record of an action can outlive it.
    if (((await controllerState()) ?? IDLE) === IDLE) return;
    const hasMaintenance = [...(evidence.cluster?.nodes.values() ?? [])].some((node) => node.maintenance);
    const next = hasMaintenance ? transitionAfter(withoutOwnMaintenance) : nextTransition();
    const [graph, cib] = await Promise.all([next, cibConfiguration()]);
    const { fencings, may_resume } = scheduledSteps(graph, { ...launch, clone }, peer);
    for (const action of fencings) await this.#fence(action, graph.fencing_timeout, cib, engine, waits_for);
    // The graph lacks a pending promote, and the pending start of a group's last member.
    if (!is_promotable || !may_resume || isPromotedAfter(cib, clone, pending)) return;
    if (await this.#promoter.resumeWhileBusy())
      log.warn({ waits_for }, 'resumed the guest before its promote, because Pacemaker is busy');
  }

  /** Does not wait for the fencing, because an armed replica resumes meanwhile. */
  async #fence(
    action: GraphAction,
    timeout: string | undefined,
    cib: Element,
    { peer }: EngineStatus,
    waits_for: string,
  ): Promise<void> {
    const [{ paths, store }, { node = '' }] = [this.#parts, action];
    const [history, lost_ms] = [await fencingHistory(), peer.silence_ms + limits.fencing_tolerance_ms];
    const loss = { since_ms: wallClock() - lost_ms, until_ms: wallClock() + limits.fencing_tolerance_ms };
    if (isPending(history, node) || areAttemptsUsedUp(cib, history, node, loss)) return;
    if (!store.isActive) return;
    this.#logOnce(`requesting the fencing of ${node}, because Pacemaker waits for ${waits_for}`);
    // All VMs of this node share the lock.
    const lock = `${dirname(paths.run_dir)}/.fencing-${encodeURIComponent(node)}`;
    const tolerance_ms = misleadsFencer(history, node, loss) ? 0 : lost_ms;
    void requestFencing(lock, fencingOptions(action, timeout, tolerance_ms)).catch((error: unknown) => {
      this.#logOnce(`failed to fence ${node}: ${messageOf(error)}`);
    });
  }
}

function isPending(history: Element, node: string | undefined): boolean {
  return lastFencings(history).get(node ?? '')?.status === 'pending';
}
