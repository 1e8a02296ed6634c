import { monotonic } from '../common/clock.js';
import { tuningOf } from '../config/engine-spec.js';
import { actionBudget, isRunByPacemaker } from '../pacemaker/environment.js';
import { forgetDegraded } from '../pacemaker/workarounds/degraded-monitors.js';
import { exitCode } from '../pacemaker/exit-codes.js';
import {
  clearPendingReload,
  initialParameters,
  writeParameters,
} from '../pacemaker/workarounds/parameter-record.js';
import { differingNames, textsOf } from '../pacemaker/parameter-texts.js';
import { writeExitReason } from '../pacemaker/exit-reason.js';
import { readParameters } from '../pacemaker/parameters.js';
import { recordReload } from '../pacemaker/workarounds/stale-monitor.js';
import { bounded } from '../common/bounded.js';
import { elide, messageOf, toAgentError } from '../common/error.js';
import { limits } from '../common/limits.js';
import type { Environment, ResourcePaths } from '../common/paths.js';
import { writeAll } from '../common/write-all.js';
import { readLaunch, readSpec } from '../state/launch.js';
import { askSupervisor } from '../supervisor/client/client.js';
import { olderReleaseReason } from '../supervisor/settings/live-engine.js';
import { noRunDirError } from './orphans.js';
import { ensureSupervisor } from '../supervisor/client/await-supervisor.js';
import { contextOf, wasStarted } from './context.js';
import { awaitDeferredStart } from './deferred-start.js';
import { publishUtilization } from './utilization.js';
import { withoutRejected } from './without-rejected.js';

/** The parameters that a supervisor of release 0.2.0 or earlier reads only at start. */
const FIXED_IN_OLDER_RELEASES = [
  ...['config', 'disk_mode', 'tracker', 'allow_qemu_commandline', 'allow_unfenced', 'boot_elsewhere'],
  ...['sync_address', 'migration_network_suffix', 'sync_port', 'transport', 'key', 'rdma'],
  ...['epoch_age', 'epoch_mib', 'hold_mib', 'ack_timeout', 'time_catch_up', 'wake_latency'],
] as const;

/**
 * Hands new parameter values to the supervisor. The action succeeds whatever happens to them, because a failed reload
 * would make Pacemaker stop the guest. The monitors report a rejected value.
 */
export async function reloadAgent(env: Environment): Promise<number> {
  const { paths } = contextOf(env);
  const budget_ms = actionBudget(env);
  const deadline = reloadDeadline(budget_ms);
  try {
    await awaitDeferredStart(paths, deadline);
  } catch {
    writeAll(2, `${paths.resource} is still starting: a later monitor records the new parameters\n`);
    return exitCode.ok;
  }
  if (!wasStarted(paths)) throw await noRunDirError(paths);
  writeParameters(paths.run_dir, env);
  try {
    // With a shorter budget, `ensureSupervisor` would kill a supervisor that is only slow.
    const answer = ensureSupervisor(paths, env, budget_ms);
    await bounded('waiting for the supervisor', answer, Math.max(deadline - monotonic(), 1));
    await applyParameters(paths, env, deadline);
  } catch (error) {
    writeAll(2, `the supervisor has not applied the parameters yet: ${messageOf(error)}\n`);
  }
  // Pacemaker restarts the monitors after a reload. Their first result is then its only record of this node's role.
  forgetDegraded(paths.run_dir);
  if (isRunByPacemaker(env)) recordReload(paths.run_dir);
  return exitCode.ok;
}

/**
 * When an action stops waiting for new values. A timeout is a failure, and a busy node needs seconds to start and end an action.
 * Since release 0.3.0, the supervisor also applies the recorded values without a request.
 */
export function reloadDeadline(budget_ms: number): number {
  return monotonic() + Math.min(budget_ms / 3, limits.reload_ms);
}

/** Waits until the supervisor has applied the recorded parameters. @throws AgentError if it does not answer */
export async function applyParameters(
  paths: ResourcePaths,
  env: Environment,
  deadline: number,
): Promise<void> {
  const left = () => Math.max(deadline - monotonic(), 1);
  let rejection;
  try {
    ({ rejection } = await askSupervisor(paths.supervisor_socket, { command: 'apply-parameters' }, left()));
  } catch (error) {
    // An older supervisor closes the connection after an unknown request.
    if (toAgentError(error, 'protocol').code !== 'not-running') throw error;
    rejection = await reloadOlderSupervisor(paths, env, left);
  }
  if (typeof rejection === 'string') writeExitReason(rejection);
  clearPendingReload(paths.run_dir);
  await bounded('setting the utilization attributes', updateUtilization(paths, env), left()).catch(
    (error: unknown) => {
      writeAll(2, `${messageOf(error)}\n`);
    },
  );
}

/** @returns why some values are not in effect */
async function reloadOlderSupervisor(
  paths: ResourcePaths,
  env: Environment,
  left: () => number,
): Promise<string | undefined> {
  const ask = (request: Parameters<typeof askSupervisor>[1]) =>
    askSupervisor(paths.supervisor_socket, request, left());
  let why;
  try {
    const values = readParameters(env);
    await ask({ command: 'reload', tuning: tuningOf(values), log_level: values.log_level });
    const initial = textsOf(initialParameters(paths.run_dir) ?? env);
    const [fixed] = differingNames(paths.resource, FIXED_IN_OLDER_RELEASES, initial, textsOf(env));
    if (fixed === undefined) return undefined;
    why = `${fixed} is unchanged, because ${olderReleaseReason((await readLaunch(paths.launch)).node)}`;
  } catch (error) {
    why = `${messageOf(error)}: the previous values remain in effect`;
  }
  await ask({ command: 'unheeded', why: elide(why, limits.health_message_characters) });
  return why;
}

/** Takes the utilization from engine.json, because the domain XML may have changed since the start. */
async function updateUtilization(paths: ResourcePaths, env: Environment): Promise<void> {
  const values = readParameters(withoutRejected(paths.run_dir, env));
  await publishUtilization(paths.resource, (await readSpec(paths)).machine, values);
}
