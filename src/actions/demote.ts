import { bounded } from '../common/bounded.js';
import { monotonic } from '../common/clock.js';
import { actionBudget, metaAttribute } from '../pacemaker/environment.js';
import { exitCode } from '../pacemaker/exit-codes.js';
import { recordParameters } from '../pacemaker/workarounds/parameter-record.js';
import { recordPromoted } from '../pacemaker/workarounds/stale-monitor.js';
import { limits } from '../common/limits.js';
import { AgentError, messageOf, toAgentError } from '../common/error.js';
import { awaitExit } from '../common/process-identity.js';
import type { Environment, ResourcePaths } from '../common/paths.js';
import { writeAll } from '../common/write-all.js';
import { askSupervisor } from '../supervisor/client/client.js';
import { isDemoteDue, type Occasion } from '../supervisor/operations/omitted-demote.js';
import { readProcessRecord } from '../state/process-record.js';
import { destroyOrphanedDomains, noRunDirError, isEngineAlive } from './orphans.js';
import { killHungSupervisor, ensureSupervisor } from '../supervisor/client/await-supervisor.js';
import { restoreSettings } from './complete-settings.js';
import { contextOf, wasStarted } from './context.js';
import { allowPostponement } from './postponement.js';
import { isForced, shutdownMode } from './shutdown-mode.js';
import { readStartFailure } from '../pacemaker/workarounds/start-failure.js';
import { withoutRejected } from './without-rejected.js';

/** Also succeeds if the guest is dead, so that Pacemaker can promote the peer immediately. */
export async function demote(given: Environment): Promise<number> {
  const { paths } = contextOf(given);
  const env = withoutRejected(paths.run_dir, given);
  recordPromoted(paths.run_dir, false);
  if (!wasStarted(paths)) {
    await destroyOrphanedDomains(paths);
    const error = await noRunDirError(paths);
    const cause = error.code === 'not-running' ? await readStartFailure(paths) : undefined;
    throw cause ? new AgentError('not-running', `start failed: ${cause}`) : error;
  }
  // A guest that waits to move gets neither a reload nor a monitor. A deleted resource has no clone and no parameters.
  if (metaAttribute(given, 'clone_max') !== undefined) recordParameters(paths.run_dir, given);
  const deadline = monotonic() + actionBudget(env);
  try {
    await askSupervisor(paths.supervisor_socket, { command: 'ping' }, limits.ping_ms);
  } catch (error) {
    await killHungSupervisor(paths, error);
    await ensureSupervisor(paths, env, deadline - monotonic());
  }
  await allowPostponement('demote', paths, env, () => requestDemoteDespiteCrash(env, paths, deadline));
  // Pacemaker demotes a primary before it stops it. A deleted setting may be its only reason for both.
  // Without an engine, this node has no guest to keep, and the failover must not wait for the CIB.
  if (await isEngineAlive(paths, await readProcessRecord(paths))) await restoreSettings(env, deadline);
  return exitCode.ok;
}

async function requestDemoteDespiteCrash(
  env: Environment,
  paths: ResourcePaths,
  deadline: number,
): Promise<boolean> {
  try {
    return await requestDemote(env, paths, deadline);
  } catch (error) {
    if (toAgentError(error, 'protocol').code !== 'not-running' || !(await isOrphaned(paths))) throw error;
    // The engine continues the demotion, and a new supervisor collects the result.
    await ensureSupervisor(paths, env, deadline - monotonic());
    return await requestDemote(env, paths, deadline);
  }
}

/** Whether the supervisor exited while the engine still runs. In a normal stop, the engine exits first. */
async function isOrphaned(paths: ResourcePaths): Promise<boolean> {
  const record = await readProcessRecord(paths);
  const left = record.supervisor ? await awaitExit([record.supervisor], limits.slow_request_ms) : [];
  return left.length === 0 && (await isEngineAlive(paths, record));
}

/**
 * @param wait_ms how long to wait for the reply. The demotion continues until `deadline` in any case
 * @returns whether the supervisor has postponed the demote
 */
async function requestDemote(
  env: Environment,
  paths: ResourcePaths,
  deadline: number,
  wait_ms?: number,
): Promise<boolean> {
  const left = deadline - monotonic();
  const timeout_ms = Math.max(Math.floor(left - limits.action_margin_ms), 1);
  const shutdown_ms = isForced(env)
    ? 0
    : Math.max(timeout_ms - limits.end_guest_reserve_ms, Math.floor(timeout_ms / 2));
  const { postponed } = await askSupervisor(
    paths.supervisor_socket,
    { command: 'demote', timeout_ms, shutdown_ms, shutdown_mode: shutdownMode(env) },
    wait_ms ?? left,
  );
  return postponed === true;
}

/**
 * Never throws.
 * @param wait_ms how long the caller can wait. The demotion from a monitor continues after that
 * @returns whether the supervisor has postponed the demote, so that the instance must keep running
 */
export async function demoteWithoutAction(
  occasion: Occasion,
  env: Environment,
  wait_ms: number,
): Promise<boolean> {
  const { paths } = contextOf(env);
  const isMonitor = occasion === 'monitor';
  const deadline = monotonic() + (isMonitor ? limits.omitted_demote_ms : wait_ms);
  try {
    const isDue = isDemoteDue(occasion, paths, Math.ceil(Math.min(wait_ms / 4, limits.whole_cib_ms)));
    if (!(await bounded('the queries before the switchover', isDue, wait_ms))) return false;
    if (occasion !== 'stop') await requestDemote(env, paths, deadline, isMonitor ? wait_ms : undefined);
    else if (
      await allowPostponement('stop', paths, env, () => requestDemoteDespiteCrash(env, paths, deadline))
    )
      return true;
    recordPromoted(paths.run_dir, false);
  } catch (error) {
    const then = isMonitor ? 'the next monitor checks it again' : 'the stop continues';
    writeAll(2, `the switchover of ${paths.resource} has not completed; ${then}: ${messageOf(error)}\n`);
  }
  return false;
}

export async function demoteInMonitor(env: Environment): Promise<void> {
  await demoteWithoutAction('monitor', env, Math.ceil(actionBudget(env) / 4));
}
