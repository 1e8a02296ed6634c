import { monotonic } from '../../common/clock.js';
import { AgentError, elide, messageOf } from '../../common/error.js';
import { limits } from '../../common/limits.js';
import type { Environment, ResourcePaths } from '../../common/paths.js';
import { writeAll } from '../../common/write-all.js';
import { isRecurring } from '../../pacemaker/environment.js';
import { exitCode } from '../../pacemaker/exit-codes.js';
import { parameters } from '../../pacemaker/parameters.js';
import { askSupervisor, supervisorStatus } from '../../supervisor/client/client.js';
import type { MonitorVerdict } from '../../supervisor/health/decide-monitor.js';
import { canCheckGuest, isGuestFailure } from '../../supervisor/health/output-flow.js';
import type { SupervisorStatus } from '../../supervisor/client/read-status.js';
import { GUEST_LEVEL } from './index.js';

interface CheckContext {
  readonly env: Environment;
  readonly paths: ResourcePaths;
  readonly level: number;
  /** The time available for the whole action. */
  readonly budget_ms: number;
  readonly deadline: number;
}

/**
 * Runs the health checks of levels 10 and 20. Pacemaker recovers from a failure with a restart. The supervisor records
 * an unhealthy guest so that this restart reboots it, because the replica has the same fault.
 */
export async function checkGuestHealth(
  context: CheckContext,
  before: SupervisorStatus,
): Promise<MonitorVerdict | undefined> {
  const promoted = before.monitor.code === exitCode.promoted;
  const scripts = promoted && context.level >= GUEST_LEVEL ? scriptsOf(context.env) : [];
  const healthy: MonitorVerdict = {
    ...before.monitor,
    reason: before.monitor.reason ?? undefined,
  } as MonitorVerdict;
  const failed = (reason: string): MonitorVerdict => {
    const code = promoted ? exitCode.failed_promoted : exitCode.generic;
    return { code, recurring: code, reason };
  };

  const broken = await checkQemu(context);
  if (broken !== undefined) {
    if (promoted) await reportHealth(context, broken);
    return failed(broken);
  }
  if (scripts.length > 0 && canCheckGuest(before.flow)) {
    const { runScripts } = await import('./scripts.js');
    const began = monotonic();
    const isLate = context.deadline - began < context.budget_ms / 2;
    const shareMs = context.budget_ms / scripts.length;
    const result = await runScripts('monitor_scripts', scripts, context.env, context.deadline);
    if (result.outcome === 'error' || result.outcome === 'stalled')
      return inconclusive(healthy, result.message);
    // A timeout is inconclusive if a slow host or an earlier script left too little time.
    if (result.outcome === 'timeout' && (isLate || result.allowed_ms < shareMs / 2))
      return inconclusive(
        healthy,
        `${result.message}; inconclusive, because too little of the monitor timeout was left`,
      );
    if (result.outcome !== 'passed') {
      const after = await supervisorStatus(context.paths.supervisor_socket, limits.status_ms);
      if (!isGuestFailure(before.flow, after.flow, monotonic() - began)) {
        writeAll(2, `${result.message}; ignored, because guest output was delayed during the check\n`);
        return healthy;
      }
      await reportHealth(context, result.message);
      return failed(result.message);
    }
  } else if (scripts.length > 0) return healthy;
  // If scripts are configured, only a monitor that ran them may clear the failure.
  const fullyChecked = context.level >= GUEST_LEVEL || scriptsOf(context.env).length === 0;
  if (promoted && fullyChecked && before.sick !== null) await reportHealth(context, null);
  return healthy;
}

/**
 * Returns the reason if QEMU has stopped the guest permanently. Uses at most a quarter of the monitor's time, leaving
 * the rest for scripts. A timeout is not a failure: if QEMU hangs, the engine exits within ten seconds and the guest
 * fails over.
 */
async function checkQemu({ paths, budget_ms, deadline }: CheckContext): Promise<string | undefined> {
  const share = Math.max(Math.min(budget_ms / 4, deadline - monotonic()), 1);
  const timeout_ms = Math.ceil(Math.max(share - limits.answer_ms, share / 2));
  try {
    const request = { command: 'check', timeout_ms } as const;
    await askSupervisor(paths.supervisor_socket, request, share);
  } catch (error) {
    if (error instanceof AgentError && error.code === 'refused') return error.message;
    writeAll(2, `failed to query the guest's run state: ${messageOf(error)}\n`);
  }
  return undefined;
}

/** Reports an inconclusive check as degraded, which triggers no recovery. */
function inconclusive(healthy: MonitorVerdict, reason: string): MonitorVerdict {
  writeAll(2, `${reason}\n`);
  return { ...healthy, recurring: exitCode.degraded_promoted, reason };
}

/** The on-fail values that disable recovery. */
const NO_RESTART: readonly (string | undefined)[] = ['ignore', 'block'];

/** Reports the result to the supervisor, unless this monitor is not recurring or has recovery disabled. */
async function reportHealth({ env, paths }: CheckContext, sick: string | null): Promise<void> {
  if (!isRecurring(env) || NO_RESTART.includes(env['OCF_RESKEY_CRM_meta_on_fail'])) return;
  const request = {
    command: 'health',
    sick: sick && elide(sick, limits.health_message_characters),
  } as const;
  await askSupervisor(paths.supervisor_socket, request, limits.status_ms).catch((error: unknown) => {
    writeAll(2, `failed to report the guest's health to the supervisor: ${messageOf(error)}\n`);
  });
}

/** Ignores an invalid value, which must not fail the monitor. */
export function scriptsOf(env: Environment): readonly string[] {
  const parsed = parameters.monitor_scripts.kind.parse(env['OCF_RESKEY_monitor_scripts'] ?? '');
  return 'value' in parsed ? parsed.value : [];
}
