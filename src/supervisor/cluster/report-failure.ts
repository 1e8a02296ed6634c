import { setTimeout as sleep } from 'node:timers/promises';
import type { Logger } from 'pino';
import { monotonic } from '../../common/clock.js';
import { messageOf } from '../../common/error.js';
import { limits } from '../../common/limits.js';
import { controllerState, reportFailure } from '../../pacemaker/report-failure.js';
import { decideReport, type ReportEvidence } from './decide-report.js';
import type { Launch } from '../../state/launch.js';

export interface FailureContext {
  readonly launch: Launch;
  readonly log: Logger;
  /** Returns the current resource state. */
  readonly seen: () => Pick<ReportEvidence, 'phase' | 'was_promoted'>;
}

/** Reports an engine failure to Pacemaker when `decideReport` permits it. Never throws. */
export async function reportEngineFailure({ launch, log, seen }: FailureContext): Promise<void> {
  const lost_at = monotonic();
  const decide = (controller?: string) =>
    decideReport({ ...seen(), controller, since_loss_ms: monotonic() - lost_at });
  for (;;) {
    // Skip the controller query if possible. Decide again after it, because the state may have changed.
    const decision = decide() === 'never' ? 'never' : decide(await controllerState());
    if (decision === 'never') return;
    if (decision === 'report') break;
    await sleep(limits.report_poll_ms);
  }
  try {
    await reportFailure(launch.resource, launch.node);
    log.info('reported the engine failure to Pacemaker');
  } catch (error) {
    log.warn(
      { error: messageOf(error) },
      'failed to report the engine failure to Pacemaker; the next monitor will report it',
    );
  }
}
