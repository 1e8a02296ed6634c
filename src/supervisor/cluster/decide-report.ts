// Decides how Pacemaker learns of an engine failure.
//
// The loss of a guest is reported by the removal of its score, which causes a demote and a promote. `crm_resource --fail` serves
// only for an unpromoted instance. Until that report, recurring monitors hide the failure, because a restart would delay the
// promote.
import { IDLE } from '../../pacemaker/report-failure.js';
import { limits } from '../../common/limits.js';
import type { Phase } from '../model/status-attribute.js';

export interface ReportEvidence {
  readonly phase: Phase;
  /** The guest ran here when the engine was lost, and has not been demoted since. */
  readonly was_promoted: boolean;
  /** The state of Pacemaker's controller, or undefined if the query failed. */
  readonly controller: string | undefined;
  readonly since_loss_ms: number;
}

/**
 * Decides whether to report an engine failure to Pacemaker before the next monitor. Pure.
 *
 * A promoted instance is never reported, because Pacemaker would restart it before it promotes the replica. Removing
 * its score already triggers the failover.
 *
 * Other failures are reported only while the controller is idle. A running transition may be promoting the peer, and
 * a restart here would delay it. A failure during an operation fails that operation anyway. If the cluster stays
 * busy, the next monitor reports the failure.
 */
export function decideReport(evidence: ReportEvidence): 'report' | 'wait' | 'never' {
  const { phase, was_promoted, controller, since_loss_ms } = evidence;
  if (phase !== 'lost' || was_promoted) return 'never';
  if (controller === IDLE) return 'report';
  return since_loss_ms < limits.report_wait_ms ? 'wait' : 'never';
}
