import { monotonic } from '../common/clock.js';
import { actionBudget, isRunByPacemaker } from '../pacemaker/environment.js';
import { forgetDegraded } from '../pacemaker/workarounds/degraded-monitors.js';
import { exitCode } from '../pacemaker/exit-codes.js';
import { writeParameters } from '../pacemaker/workarounds/parameter-record.js';
import { writeExitReason } from '../pacemaker/exit-reason.js';
import { readParameters } from '../pacemaker/parameters.js';
import { recordReload } from '../pacemaker/workarounds/stale-monitor.js';
import { bounded } from '../common/bounded.js';
import { messageOf } from '../common/error.js';
import { limits } from '../common/limits.js';
import type { Environment, ResourcePaths } from '../common/paths.js';
import { writeAll } from '../common/write-all.js';
import { readSpec } from '../state/launch.js';
import { askSupervisor } from '../supervisor/client/client.js';
import { noRunDirError } from './orphans.js';
import { ensureSupervisor } from '../supervisor/client/await-supervisor.js';
import { contextOf, wasStarted } from './context.js';
import { awaitDeferredStart } from './deferred-start.js';
import { publishUtilization } from './utilization.js';
import { withoutRejected } from './without-rejected.js';

/**
 * Hands new parameter values to the supervisor. The action succeeds whatever happens to them, because a failed reload
 * would make Pacemaker stop the guest. The monitors report a rejected value.
 */
export async function reloadAgent(env: Environment): Promise<number> {
  const { paths } = contextOf(env);
  const budget_ms = actionBudget(env);
  // A timeout is a failure, and a busy node needs seconds to start and end an action.
  // The supervisor also applies the recorded values without a request.
  const deadline = monotonic() + Math.min(budget_ms / 3, limits.reload_ms);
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

/** Waits until the supervisor has applied the recorded parameters. @throws AgentError if it does not answer */
async function applyParameters(paths: ResourcePaths, env: Environment, deadline: number): Promise<void> {
  const left = () => Math.max(deadline - monotonic(), 1);
  const { rejection } = await askSupervisor(paths.supervisor_socket, { command: 'apply-parameters' }, left());
  if (typeof rejection === 'string') writeExitReason(rejection);
  await bounded('setting the utilization attributes', updateUtilization(paths, env), left()).catch(
    (error: unknown) => {
      writeAll(2, `${messageOf(error)}\n`);
    },
  );
}

/** Takes the utilization from engine.json, because the domain XML may have changed since the start. */
async function updateUtilization(paths: ResourcePaths, env: Environment): Promise<void> {
  const values = readParameters(withoutRejected(paths.run_dir, env));
  await publishUtilization(paths.resource, (await readSpec(paths)).machine, values);
}
