import { monotonic } from '../common/clock.js';
import { toAgentError } from '../common/error.js';
import { limits } from '../common/limits.js';
import type { Environment, ResourcePaths } from '../common/paths.js';
import { actionBudget, checkLevel, isRecurring } from '../pacemaker/environment.js';
import { exitCode } from '../pacemaker/exit-codes.js';
import { supervisorStatus } from '../supervise/client.js';
import type { SupervisorStatus } from '../supervise/read-status.js';
import { contextOf } from './context.js';
import { lookAtHost } from './look-at-host.js';
import { verdictAlone } from './monitor-alone.js';
import { lookDeeper } from './monitor-deeper.js';
import { GUEST_LEVEL, tellFinding, type Finding } from './monitor.js';

/** `status` is set if the supervisor answered. The health checks require it. */
interface Look extends Finding {
  readonly status?: SupervisorStatus;
}

const SOUND: readonly number[] = [exitCode.ok, exitCode.promoted];

/** The monitor action for OCF_CHECK_LEVEL 10 and above. */
export async function monitorDeeply(env: Environment): Promise<number> {
  const { paths } = contextOf(env);
  const budget_ms = actionBudget(env);
  const deadline = monotonic() + budget_ms;
  const level = checkLevel(env);
  const seen = await look(paths, env);
  if (!seen.status || !SOUND.includes(seen.code)) return tellFinding(seen, env);
  const found = await lookDeeper({ env, paths, level, budget_ms, deadline }, seen.status).catch(
    () => undefined,
  );
  // A failure is rechecked below, because a concurrent demote or stop may have caused it.
  if (found && SOUND.includes(found.code)) {
    // Probes and manual calls must not trigger a switchover.
    if (level >= GUEST_LEVEL && isRecurring(env)) await lookAtHost(paths, env, deadline);
    return tellFinding(found, env);
  }
  const again = await look(paths, env);
  return tellFinding(found && again.code === seen.code ? found : again, env);
}

async function look(paths: ResourcePaths, env: Environment): Promise<Look> {
  const budget = Math.min(actionBudget(env), limits.monitor_ms);
  try {
    const status = await supervisorStatus(paths.supervisor_socket, budget);
    return { ...status.monitor, status };
  } catch (error) {
    const { code, message } = toAgentError(error, 'engine-failed');
    return await verdictAlone(paths, env, { code, message });
  }
}
