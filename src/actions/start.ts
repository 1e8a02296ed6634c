// A failover to another node can wait for this action, so it loads `launch-instance.ts` only if it does not defer the start.
import { rm } from 'node:fs/promises';
import { monotonic } from '../common/clock.js';
import { actionBudget } from '../pacemaker/environment.js';
import { exitCode } from '../pacemaker/exit-codes.js';
import { bounded } from '../common/bounded.js';
import { AgentError, messageOf } from '../common/error.js';
import { type Environment, type ResourcePaths } from '../common/paths.js';
import { readProcessRecord } from '../state/process-record.js';
import { killAll } from '../supervisor/process/kill-all.js';
import { isEngineAlive, orphanReason, findOrphans } from './orphans.js';
import { ensureSupervisor } from '../supervisor/client/await-supervisor.js';
import { cibIfAvailable, requireClusterNode } from './cluster-checks.js';
import { contextOf, wasStarted } from './context.js';
import { awaitPromotion, deferStart, settleDeferredStart } from './deferred-start.js';
import { clearStartFailure, recordStartFailure } from './start-failure.js';
import { awaitPublisher } from './offline/background-publisher.js';

/** Starts supervisor and engine, as a secondary with an empty replica. Never waits for a sync. */
export async function start(env: Environment): Promise<number> {
  const { paths } = contextOf(env);
  await clearStartFailure(paths);
  try {
    return await startInstance(env, 'action');
  } catch (error) {
    await recordStartFailure(paths, messageOf(error));
    throw error;
  }
}

/** `kemari finish-start`: the background process of a deferred start. */
export async function finishStart(env: Environment): Promise<number> {
  const { paths } = contextOf(env);
  try {
    await awaitPromotion(paths, env);
    const code = await bounded('the deferred start', startInstance(env, 'background'), actionBudget(env));
    if (code === exitCode.ok) await rm(paths.deferred_start, { force: true });
    return code;
  } catch (error) {
    await (await import('./launch-instance.js')).logBackgroundFailure(paths, error);
    throw error;
  }
}

async function startInstance(env: Environment, caller: 'action' | 'background'): Promise<number> {
  const { paths } = contextOf(env);
  requireRoot();
  const deadline = monotonic() + actionBudget(env);
  const mayDefer = caller === 'action' && !(await settleDeferredStart(paths, deadline));
  await awaitPublisher(paths, env);

  if (wasStarted(paths)) {
    if (await runsAlready(paths, env, deadline)) return exitCode.ok;
  } else {
    // Do not start a second engine next to one whose run directory was deleted.
    const orphans = await findOrphans(paths);
    if (orphans.length > 0) throw new AgentError('engine-failed', orphanReason(paths, orphans));
  }

  // A remote node has no domain XML either, and that error would mislead.
  const cib = await cibIfAvailable(env, deadline);
  if (cib) requireClusterNode(cib, env);
  if (cib && mayDefer && (await deferStart(paths, env, cib))) return exitCode.ok;
  return await (await import('./launch-instance.js')).launchInstance(env, cib, deadline);
}

/**
 * @returns false after cleaning up an earlier instance that no longer runs
 * @throws AgentError the instance is stopping, or runs without a supervisor; only `stop` may terminate it
 */
async function runsAlready(paths: ResourcePaths, env: Environment, deadline: number): Promise<boolean> {
  let status;
  try {
    status = await ensureSupervisor(paths, env, deadline - monotonic());
  } catch (error) {
    if (await isEngineAlive(paths, await readProcessRecord(paths)))
      throw new AgentError(
        'engine-failed',
        `${paths.resource} is running, but its supervisor failed to restart: see ${paths.log} (${messageOf(error)})`,
        { cause: error },
      );
  }
  if (status?.phase === 'running' && status.monitor.code !== exitCode.not_running) return true;
  if (status?.phase === 'stopping')
    throw new AgentError('refused', `${paths.resource} is being stopped: start it when that is done`);
  await killAll(paths, undefined);
  return false;
}

function requireRoot(): void {
  if (process.geteuid?.() === 0) return;
  throw new AgentError('not-permitted', 'starting a VM needs root: run this as root');
}
