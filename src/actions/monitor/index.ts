// The monitor action.
//
// A recurring monitor asks the supervisor and calls no cluster tool, because a slow cluster must not fail a healthy guest. While
// the guest is protected, the supervisor itself queries the cluster only every 30 s.
import { existsSync } from 'node:fs';
import {
  forgetDegraded,
  isFirstDegraded,
  markMonitor,
  NOT_RUNNING,
} from '../../pacemaker/workarounds/degraded-monitors.js';
import {
  actionBudget,
  checkLevel,
  intervalOf,
  isRunByPacemaker,
  isRecurring,
} from '../../pacemaker/environment.js';
import { exitCode } from '../../pacemaker/exit-codes.js';
import { recordParameters } from '../../pacemaker/workarounds/parameter-record.js';
import { writeExitReason } from '../../pacemaker/exit-reason.js';
import { expectsUnpromoted, isDemoteOmitted } from '../../pacemaker/workarounds/stale-monitor.js';
import { toAgentError, type AgentError } from '../../common/error.js';
import { limits } from '../../common/limits.js';
import type { Environment, ResourcePaths } from '../../common/paths.js';
import { askSupervisor } from '../../supervisor/client/client.js';
import { readStatus } from '../../supervisor/client/read-status.js';
import { pathsIfStartable, wasStarted } from '../context.js';

/** Why the supervisor did not answer. Plain data, because it is passed between the two bundles. */
export type NoAnswer = Pick<AgentError, 'code' | 'message'>;

/** The less common cases, which load the full program. Each monitor returns the exit code. */
export interface MonitorHandlers {
  /** The supervisor did not answer. */
  monitorFallback(env: Environment, why: NoAnswer): Promise<number>;
  /** The run directory does not exist. */
  monitorUnstarted(env: Environment): Promise<number>;
  /** The instance must restart before it can get a replica. */
  spawnRestart(env: Environment): Promise<void>;
  /** Pacemaker takes this primary for a secondary. */
  demoteInMonitor(env: Environment): Promise<void>;
  /** OCF_CHECK_LEVEL is 10 or higher. */
  monitorDeep(env: Environment): Promise<number>;
}

/** The exit codes for a probe (`code`) and for a recurring monitor. */
export interface MonitorResult {
  readonly code: number;
  readonly recurring: number;
  /** The exit code for the first run of a recurring monitor. Defaults to `code`. */
  readonly first?: number | undefined;
  readonly reason?: string | null | undefined;
}

/** OCF_CHECK_LEVEL 10 queries QEMU. Level 20 also runs the scripts. */
export const QEMU_LEVEL = 10;
export const GUEST_LEVEL = 20;

const STATUS = { command: 'status' } as const;
/** A probe makes the supervisor republish its attributes, which a restarted Pacemaker has lost. */
const PROBE = { command: 'status', probe: true } as const;

/** Runs every few seconds, so it imports few modules and sends a single request. */
export async function monitor(env: Environment, load: () => Promise<MonitorHandlers>): Promise<number> {
  const paths = pathsIfStartable(env);
  if (paths && (await isStartDeferred(paths))) return exitCode.ok;
  if (!paths || !wasStarted(paths)) return await (await load()).monitorUnstarted(env);
  const lacksDemote = isRecurring(env) && isDemoteOmitted(env, paths.run_dir);
  if (checkLevel(env) >= QEMU_LEVEL && !lacksDemote) return await (await load()).monitorDeep(env);
  if (isRecurring(env)) recordParameters(paths.run_dir, env);
  const budget = Math.min(actionBudget(env), limits.monitor_ms);
  let status;
  try {
    const request = isRunByPacemaker(env) && !isRecurring(env) ? PROBE : STATUS;
    status = readStatus(await askSupervisor(paths.supervisor_socket, request, budget));
  } catch (error) {
    const { code, message } = toAgentError(error, 'engine-failed');
    return await (await load()).monitorFallback(env, { code, message });
  }
  if (status.details.restart_due === true && isRecurring(env)) await (await load()).spawnRestart(env);
  if (status.monitor.code === exitCode.promoted && lacksDemote) {
    await (await load()).demoteInMonitor(env);
    return exitCode.ok;
  }
  return reportMonitorResult(status.monitor, env);
}

/** This monitor runs beside the promotion of a failover, so it does not load the full program. */
async function isStartDeferred({ deferred_start }: ResourcePaths): Promise<boolean> {
  if (!existsSync(deferred_start)) return false;
  return (await (await import('../background-record.js')).findBackground(deferred_start)).length > 0;
}

/**
 * Returns the exit code and writes the exit reason of a failure. "Not running" is a failure only for a recurring
 * monitor.
 */
export function reportMonitorResult(found: MonitorResult, env: Environment): number {
  const recurring = isRecurring(env);
  const paths = isRunByPacemaker(env) ? pathsIfStartable(env) : undefined;
  if (paths && recurring && found.code === exitCode.promoted && expectsUnpromoted(env)) return exitCode.ok;
  const code = recurring ? recurringCode(found, env) : found.code;
  if (paths && !recurring) forgetDegraded(paths.run_dir);
  if (paths && recurring && code === exitCode.not_running)
    markMonitor(paths.run_dir, NOT_RUNNING, intervalOf(env));
  const healthy =
    code === exitCode.ok || code === exitCode.promoted || (code === exitCode.not_running && !recurring);
  if (!healthy && found.reason) writeExitReason(found.reason);
  return code;
}

/** Defers a degraded result until the second run. See degraded-monitors.ts. */
function recurringCode({ code, recurring, first = code }: MonitorResult, env: Environment): number {
  const isHealthy = first === exitCode.ok || first === exitCode.promoted;
  const paths = isHealthy && recurring !== first ? pathsIfStartable(env) : undefined;
  return paths && isFirstDegraded(paths.run_dir, intervalOf(env)) ? first : recurring;
}
