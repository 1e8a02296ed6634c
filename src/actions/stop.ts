import { monotonic } from '../common/clock.js';
import { withEngine, type EngineClient } from '../engine/client.js';
import { askToPowerOff, hasPoweredOff } from '../engine/power-off.js';
import { actionBudget, isRunByPacemaker, resourceName } from '../pacemaker/environment.js';
import { exitCode } from '../pacemaker/exit-codes.js';
import { isPromotedByPacemaker, recordPromoted } from '../pacemaker/workarounds/stale-monitor.js';
import { withRecordedParameters } from '../pacemaker/workarounds/parameter-record.js';
import { bounded } from '../common/bounded.js';
import { AgentError, messageOf, toAgentError } from '../common/error.js';
import { limits } from '../common/limits.js';
import type { Environment, ResourcePaths } from '../common/paths.js';
import { awaitExit, isAlive, killAndWait } from '../common/process-identity.js';
import { writeAll } from '../common/write-all.js';
import { askSupervisor } from '../supervisor/client/client.js';
import { recordForcedOff } from '../state/forced-off.js';
import { findProcesses, readProcessRecord } from '../state/process-record.js';
import { killAll } from '../supervisor/process/kill-all.js';
import { ensureSupervisor } from '../supervisor/client/await-supervisor.js';
import { contextOf, pathsIfStartable, wasStarted } from './context.js';
import { cancelDeferredStart } from './deferred-start.js';
import { awaitPacemaker, cancelDeferredStop, deferStop } from './deferred-stop.js';
import { demoteWithoutAction } from './demote.js';
import { nodeOf } from './node.js';
import { planStop, shutdownTime, type StopPlan } from './plan-stop.js';
import { isForced, shutdownMode } from './shutdown-mode.js';
import { clearStartFailure } from '../pacemaker/workarounds/start-failure.js';
import { withoutRejected } from './without-rejected.js';
import { startStateWriter } from './offline/state-process.js';
import { publishStoppedState } from './offline/publish-state.js';

/**
 * Stops the resource in any state, because Pacemaker fences the node after a failed stop. Tries the supervisor, then
 * the engine, then SIGKILL. The steps are independent and each has a timeout. Success means that no process remains,
 * unless the stop is deferred or postponed.
 */
export async function stop(given: Environment): Promise<number> {
  const paths = pathsIfStartable(given);
  if (!paths) {
    writeAll(2, `${resourceName(given)} is not a valid resource name: nothing to stop\n`);
    return exitCode.ok;
  }
  const lacksDemote = isRunByPacemaker(given) && isPromotedByPacemaker(paths.run_dir);
  recordPromoted(paths.run_dir, false);
  const latest = withRecordedParameters(paths.run_dir, given, ['force_stop', 'shutdown_mode']);
  const began = monotonic();
  await cancelDeferredStart(paths);
  await clearStartFailure(paths);
  await cancelDeferredStop(paths);
  const env = withoutRejected(paths.run_dir, latest);
  if (!(await deferStop(paths, env, began))) await stopInstance(paths, env, began, lacksDemote);
  return exitCode.ok;
}

/** `kemari finish-stop`: the background process of a deferred stop. */
export async function finishStop(env: Environment): Promise<number> {
  const { paths } = contextOf(env);
  if (!(await awaitPacemaker(paths, env))) await stopInstance(paths, env);
  return exitCode.ok;
}

/** @param began the monotonic time from which the action's timeout counts */
export async function stopInstance(
  paths: ResourcePaths,
  env: Environment,
  began = monotonic(),
  lacksDemote = false,
): Promise<void> {
  const budget = actionBudget(env);
  const plan = planStop(budget);
  const node = nodeOf(env).catch(() => undefined);
  try {
    if ((await stopGracefully(paths, env, plan, began, lacksDemote)) === 'postponed') return;
  } catch {
    if (!isForced(env))
      await powerOffDirectly(paths, env, began + plan.graceful_until_ms).catch(() => undefined);
    await stopEngineDirectly(paths, env, began + plan.kill_at_ms).catch((error: unknown) => {
      writeAll(2, `failed to stop the engine gracefully; killing it: ${messageOf(error)}\n`);
    });
  }
  await killAll(paths, await node, began + plan.exit_until_ms);
  await publishStoppedState(paths, env, 'stop', began + budget);
}

/** @throws AgentError if the supervisor does not complete the stop in time */
async function stopGracefully(
  paths: ResourcePaths,
  env: Environment,
  plan: StopPlan,
  began: number,
  lacksDemote: boolean,
): Promise<'postponed' | 'stopped'> {
  await pingOrRestart(paths, env, plan.restart_ms);
  if (lacksDemote || typeof (await readProcessRecord(paths)).ahead_since === 'number') {
    const occasion = lacksDemote ? 'stop' : 'early-stop';
    if (await demoteWithoutAction(occasion, env, plan.graceful_until_ms / 2)) return 'postponed';
  }
  const left = began + plan.graceful_until_ms - monotonic();
  const shutdown_ms = isForced(env) ? 0 : shutdownTime(plan, left);
  const request = { command: 'stop', shutdown_ms, shutdown_mode: shutdownMode(env) } as const;
  await askSupervisor(paths.supervisor_socket, request, left);
  const { supervisor } = await readProcessRecord(paths);
  if (supervisor)
    await awaitExit([supervisor], Math.min(limits.status_ms, began + plan.kill_at_ms - monotonic()));
  return 'stopped';
}

/** Restarts a dead or hung supervisor for the graceful stop. Tolerates the delays of a busy host. */
async function pingOrRestart(paths: ResourcePaths, env: Environment, budgetMs: number): Promise<void> {
  const deadline = monotonic() + budgetMs;
  try {
    await askSupervisor(paths.supervisor_socket, { command: 'ping' }, Math.min(limits.ping_ms, budgetMs / 4));
  } catch (error) {
    const { code } = toAgentError(error, 'protocol');
    if (!wasStarted(paths) || (code !== 'not-running' && code !== 'timeout')) throw error;
    await ensureSupervisor(paths, env, deadline - monotonic());
  }
}

/** Shuts the guest down directly through the engine, if enough time remains. */
async function powerOffDirectly(paths: ResourcePaths, env: Environment, deadline: number): Promise<void> {
  const left = deadline - monotonic();
  if (left < limits.shutdown_min_ms) return;
  const guest = { is_shutting_down: false };
  const asked = withEngine(paths.engine_socket, async (engine) => {
    const mode = shutdownMode(env);
    guest.is_shutting_down = await askToPowerOff(engine, mode);
    if (guest.is_shutting_down && (await hasPoweredOff(engine, mode, deadline)))
      guest.is_shutting_down = false;
  });
  try {
    await bounded('the guest shutdown', asked, left);
  } finally {
    if (guest.is_shutting_down) await recordForcedOff(paths);
  }
}

/** Stops the engine directly. Kills any supervisor first, so that state.json has a single writer. */
async function stopEngineDirectly(paths: ResourcePaths, env: Environment, deadline: number): Promise<void> {
  const left = (share = 1) => Math.max((deadline - monotonic()) * share, 1);
  const writer = startStateWriter(paths.resource, env);
  const record = await readProcessRecord(paths);
  const supervisors = record.supervisor ? [record.supervisor] : await findProcesses(paths, 'supervisor');
  const survivors = await killAndWait(supervisors, left(1 / 4));
  if (survivors.length > 0) throw new AgentError('survivor', 'the supervisor outlived SIGKILL');
  const ask = <Result>(what: string, use: (engine: EngineClient) => Promise<Result>) =>
    bounded(what, withEngine(paths.engine_socket, use), left(1 / 3));
  const isEngineAlive = record.engine !== undefined && isAlive(record.engine);
  const status = isEngineAlive
    ? await ask('querying the engine status', (engine) => engine.status()).catch(() => undefined)
    : undefined;
  // Write state.json before the stopping engine tells the primary that this replica is outdated.
  await writer.settle(status, left(3 / 4));
  if (!status || !record.engine) return;
  await ask('stopping the engine', (engine) => engine.stop());
  await awaitExit([record.engine], Math.min(limits.engine_stop_ms, left()));
}
