// A failover to another node can wait for this action, so it loads only what a deferred start needs.
import { rm } from 'node:fs/promises';
import { monotonic } from '../common/clock.js';
import { actionBudget } from '../pacemaker/environment.js';
import { exitCode } from '../pacemaker/exit-codes.js';
import { requireAttributeQueries } from '../pacemaker/tools.js';
import { bounded } from '../common/bounded.js';
import { AgentError, messageOf } from '../common/error.js';
import type { Environment } from '../common/paths.js';
import { cibIfAvailable, requireClusterNode } from './cluster-checks.js';
import { contextOf, wasStarted } from './context.js';
import { settleDeferredStart } from './deferred-start.js';
import { awaitPromotion, deferStart } from './start-deferral.js';
import { clearStartFailure, recordStartFailure } from '../pacemaker/workarounds/start-failure.js';
import { awaitPublisher } from './offline/background-publisher.js';

/** Starts supervisor and engine, as a secondary with an empty replica. Never waits for a sync. */
export async function start(env: Environment): Promise<number> {
  const { paths } = contextOf(env);
  await clearStartFailure(paths);
  try {
    const code = await startInstance(env, 'action');
    await rm(paths.repeated_start, { force: true }).catch(() => undefined);
    return code;
  } catch (error) {
    await recordStartFailure(paths, messageOf(error));
    await (await import('./repeat-start.js')).spawnRepeat(paths, env, error);
    throw error;
  }
}

/** `kemari finish-start`: the background process of a deferred start. */
export async function finishStart(env: Environment): Promise<number> {
  const { paths } = contextOf(env);
  try {
    await awaitPromotion(paths);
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

  const existing = () => import('./existing-instance.js');
  const hasRunDir = wasStarted(paths);
  if (hasRunDir) await (await import('./deferred-stop.js')).cancelDeferredStop(paths);
  if (hasRunDir && (await (await existing()).runsAlready(paths, env, deadline))) return exitCode.ok;

  // A remote node has no domain XML either, and that error would mislead.
  const cib = await cibIfAvailable(env, deadline);
  if (cib) requireClusterNode(cib, env);
  if (cib && mayDefer && (await deferStart(paths, env, cib))) return exitCode.ok;
  await requireAttributeQueries();
  if (!hasRunDir) await (await existing()).refuseOrphans(paths);
  return await (await import('./launch-instance.js')).launchInstance(env, cib, deadline);
}

function requireRoot(): void {
  if (process.geteuid?.() === 0) return;
  throw new AgentError('not-permitted', 'starting a VM needs root: run this as root');
}
