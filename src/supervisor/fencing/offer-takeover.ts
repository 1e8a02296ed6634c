// Answers the hang report of the primary if the local replica could take over. See `fencing/hung-primary.ts`.
import { setTimeout as sleep } from 'node:timers/promises';
import { monotonic } from '../../common/clock.js';
import { messageOf } from '../../common/error.js';
import { limits } from '../../common/limits.js';
import { skipRepeats } from '../../common/skip-repeats.js';
import {
  confirmsHang,
  formatHangReport,
  parseHangReport,
  whyNoTakeover,
  type HangReport,
} from '../../fencing/hung-primary.js';
import { scheduledSteps } from '../../fencing/scheduled-steps.js';
import { withoutOwnMaintenance } from '../../pacemaker/node-maintenance.js';
import { pendingActions } from '../../pacemaker/pending-actions.js';
import { transitionAfter, withBannedScore } from '../../pacemaker/simulate.js';
import { queryCluster } from '../cluster/snapshot.js';
import { collectEvidence } from './collect-evidence.js';
import type { InstanceParts } from './instance-parts.js';

export class TakeoverOffer {
  readonly #parts: InstanceParts;
  /** Each report is checked once. The primary replaces it while it hangs. */
  #checkedNonce: string | undefined;
  readonly #logOnce: (message: string) => void;

  constructor(parts: InstanceParts) {
    this.#parts = parts;
    this.#logOnce = skipRepeats(parts.log.warn.bind(parts.log));
  }

  /** Runs while a replica does not hear its primary. */
  async step(): Promise<void> {
    const { store, state, cluster } = this.#parts;
    const primary = state.local.seen?.peer.node ?? '';
    const report = parseHangReport((await cluster.attribute('hang_report')).get(primary));
    if (!report || report.nonce === this.#checkedNonce) return;
    const remaining_ms = report.threshold_ms - (await state.requireSession().status()).peer.silence_ms;
    // This report would expire during the wait.
    if (remaining_ms > limits.hang_renewal_ms) return;
    this.#checkedNonce = report.nonce;
    const obstacle = await this.#findObstacle(report, primary, remaining_ms).catch(messageOf);
    if (obstacle !== undefined) {
      this.#logOnce(`${primary} reports a hang, but this node does not offer to take over: ${obstacle}`);
      return;
    }
    const until = monotonic() + limits.hang_report_ms;
    store.update({ takeover_offer: { value: formatHangReport(report), until } });
    this.#logOnce(`${primary} reports a hang in generation ${report.generation}: offering to take over`);
  }

  /**
   * @param remaining_ms the time until the threshold, in which the cluster queries already run
   * @throws AgentError if the engine, QEMU or the cluster does not answer
   */
  async #findObstacle(
    report: HangReport,
    primary: string,
    remaining_ms: number,
  ): Promise<string | undefined> {
    const { launch, store, state } = this.#parts;
    const session = state.requireSession();
    const afterLoss = (cib: string): string =>
      withoutOwnMaintenance(withBannedScore(cib, launch.resource, primary));
    const [snapshot, graph, pending] = await Promise.all([
      queryCluster(this.#parts, 'others'),
      transitionAfter(afterLoss, limits.cluster_tool_ms),
      store.model.failover_while_busy ? [] : pendingActions(),
      sleep(Math.max(remaining_ms + limits.poll_ms, 0)),
    ]);
    // The answer comes from the data thread and from QEMU.
    await session.checkGuest(limits.liveness_valid_ms);
    const engine = await session.status();
    if (!confirmsHang(engine, report)) return 'it has no replica whose sync link is silent';
    const instance = { ...launch, clone: snapshot.cluster?.target ?? '' };
    return whyNoTakeover(
      {
        fencing: collectEvidence(this.#parts, engine, snapshot),
        is_host_ready: state.replica.readiness === 'ready' && state.network.problem(engine) === null,
        follower: engine.follower,
        is_scheduled: scheduledSteps(graph, instance, primary).may_resume,
        awaits_pacemaker: pending.length > 0,
      },
      launch.resource,
    );
  }
}
