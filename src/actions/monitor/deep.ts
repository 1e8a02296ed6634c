import { monotonic } from '../../common/clock.js';
import { toAgentError } from '../../common/error.js';
import { limits } from '../../common/limits.js';
import type { Environment, ResourcePaths } from '../../common/paths.js';
import { hasFasterDegraded } from '../../pacemaker/workarounds/degraded-monitors.js';
import { actionBudget, checkLevel, intervalOf, isRecurring } from '../../pacemaker/environment.js';
import { exitCode } from '../../pacemaker/exit-codes.js';
import { supervisorStatus } from '../../supervisor/client/client.js';
import type { SupervisorStatus } from '../../supervisor/client/read-status.js';
import { contextOf } from '../context.js';
import { withoutRejected } from '../without-rejected.js';
import { checkHostHealth } from './host.js';
import { checkGuestHealth } from './guest.js';
import { GUEST_LEVEL, reportMonitorResult, type MonitorResult } from './index.js';

/** `status` is set if the supervisor answered. The health checks require it. */
interface BasicResult extends MonitorResult {
  readonly status?: SupervisorStatus;
}

const HEALTHY: readonly number[] = [exitCode.ok, exitCode.promoted];

/** The monitor action for OCF_CHECK_LEVEL 10 and above. It recurs, so it loads the fallback, the scripts and execa only on demand. */
export async function monitorDeep(given: Environment): Promise<number> {
  const { paths } = contextOf(given);
  const env = withoutRejected(paths.run_dir, given);
  const budget_ms = actionBudget(env);
  const deadline = monotonic() + budget_ms;
  const level = checkLevel(env);
  const seen = await basicCheck(paths, env);
  if (!seen.status || !HEALTHY.includes(seen.code)) return reportMonitorResult(seen, env);
  const found = await checkGuestHealth({ env, paths, level, budget_ms, deadline }, seen.status).catch(
    () => undefined,
  );
  // A failure is rechecked below, because a concurrent demote or stop may have caused it.
  if (found && HEALTHY.includes(found.code)) {
    // Probes and manual calls must not trigger a switchover.
    if (level >= GUEST_LEVEL && isRecurring(env)) await checkHostHealth(paths, env, deadline);
    const isReported =
      seen.recurring === exitCode.degraded_promoted && hasFasterDegraded(paths.run_dir, intervalOf(env));
    return reportMonitorResult(isReported ? { ...found, recurring: found.code } : found, env);
  }
  const again = await basicCheck(paths, env);
  return reportMonitorResult(found && again.code === seen.code ? found : again, env);
}

async function basicCheck(paths: ResourcePaths, env: Environment): Promise<BasicResult> {
  const budget = Math.min(actionBudget(env), limits.monitor_ms);
  try {
    const status = await supervisorStatus(paths.supervisor_socket, budget);
    return { ...status.monitor, status };
  } catch (error) {
    const { code, message } = toAgentError(error, 'engine-failed');
    return await (await import('./fallback.js')).fallbackVerdict(paths, env, { code, message });
  }
}
