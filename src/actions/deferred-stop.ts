// After an action has timed out, Pacemaker restarts the instance although it may be healthy. That would end the guest
// if this node has its last copy, or if both nodes have stalled. The stop action therefore only demotes such an
// instance, and the start finds it running. A background process requests a probe if Pacemaker drops that start.
//
// Meanwhile, the supervisor publishes its node state and answers outdate requests, so no peer takes the copy for gone.
import { setTimeout as sleep } from 'node:timers/promises';
import { monotonic } from '../common/clock.js';
import { messageOf } from '../common/error.js';
import { limits } from '../common/limits.js';
import type { Environment, ResourcePaths } from '../common/paths.js';
import { killAndWait } from '../common/process-identity.js';
import { writeAll } from '../common/write-all.js';
import { runsGuest } from '../engine/messages.js';
import { isComplete } from '../fencing/decide.js';
import { decideKeptInstance, isPlainRestart } from '../fencing/scheduled-steps.js';
import { actionBudget, isRunByPacemaker } from '../pacemaker/environment.js';
import { exitCode } from '../pacemaker/exit-codes.js';
import { ToolTimeoutError } from '../pacemaker/growing-timeout.js';
import { requestProbe } from '../pacemaker/report-failure.js';
import { nextTransition, simulate } from '../pacemaker/simulate.js';
import { discountTimeout, timedOutAction } from '../pacemaker/workarounds/timeout-restart.js';
import { ensureSupervisor } from '../supervisor/client/await-supervisor.js';
import { logWarning } from './action-log.js';
import { spawnBackground } from './background-process.js';
import { findBackground } from './background-record.js';
import { wasStarted } from './context.js';
import { nodeOf } from './node.js';
import { demoteWithoutAction } from './demote.js';
import { planStop } from './plan-stop.js';

/**
 * Leaves half of the stop's time for a real stop, unless the host stalls again. Never throws.
 * @param began the monotonic time from which the action's timeout counts
 * @returns false if the caller must stop the instance
 */
export async function deferStop(paths: ResourcePaths, env: Environment, began: number): Promise<boolean> {
  if (!isRunByPacemaker(env)) return false;
  const { graceful_until_ms, supervisor_ms } = planStop(actionBudget(env));
  const until = (time_ms: number) => began + time_ms - monotonic();
  const left = () => {
    const afterStall = Math.min(until(graceful_until_ms - supervisor_ms), limits.cluster_tool_max_ms);
    return Math.ceil(Math.max(until(graceful_until_ms / 2), afterStall, 1));
  };
  try {
    const node = await nodeOf(env);
    const action = await despiteStall(() => timedOutAction(paths.resource, node, Math.ceil(left() / 2)));
    if (action === 'start_0') await (await import('./repeat-start.js')).repeatKilledStart(paths, env);
    if (action === undefined || !wasStarted(paths)) return false;
    if (!(await isRestart(paths, node, action, left))) return false;
    let status = await ensureSupervisor(paths, env, left());
    if (status.monitor.code === exitCode.promoted) {
      await demoteWithoutAction('deferred-stop', env, left());
      status = await ensureSupervisor(paths, env, limits.status_ms);
    }
    // The target of a switchover runs the guest before its promote.
    const { engine } = status.details;
    const hasCopy = engine && (isComplete(engine) || runsGuest(engine.state));
    if (status.monitor.code !== exitCode.ok || !hasCopy) return false;
    await spawnBackground('finish-stop', paths.deferred_stop, env, limits.deferred_stop_poll_ms);
    logWarning(paths, 'Pacemaker restarts this healthy instance after a timeout; it keeps running');
    return true;
  } catch (error) {
    writeAll(2, `failed to keep ${paths.resource} for a restart; the stop continues: ${messageOf(error)}\n`);
    return false;
  }
}

/** Repeats a query once, because a stall of the host makes it time out. */
function despiteStall<Result>(query: () => Promise<Result>): Promise<Result> {
  return query().catch((error: unknown) => {
    if (error instanceof ToolTimeoutError) return query();
    throw error;
  });
}

/** Whether Pacemaker starts the instance again on this node, once the timeout of `action` no longer counts against it. */
async function isRestart(
  { resource }: ResourcePaths,
  node: string,
  action: string,
  left: () => number,
): Promise<boolean> {
  const isPlanned = async () =>
    isPlainRestart(await despiteStall(() => nextTransition(left())), { resource, node });
  if (await isPlanned()) return true;
  if (!(await discountTimeout(resource, node, action))) return false;
  // The new count takes a moment to reach the CIB.
  for (let tries = 0; tries < limits.deferred_stop_tries; tries += 1) {
    await sleep(limits.deferred_stop_poll_ms);
    if (await isPlanned()) return true;
  }
  return false;
}

/** Kills the background process. */
export async function cancelDeferredStop(paths: ResourcePaths): Promise<void> {
  await killAndWait(await findBackground(paths.deferred_stop));
}

/**
 * Waits until Pacemaker knows of the instance again. Its start or its stop kills this process. If Pacemaker has dropped the
 * start, a probe makes it find the instance. Pacemaker then stops the instance in order, or leaves it alone.
 * @returns false if Pacemaker no longer answers, or does not probe the resource
 */
export async function awaitPacemaker(paths: ResourcePaths, env: Environment): Promise<boolean> {
  const { resource } = paths;
  const node = await nodeOf(env);
  for (let tries = 0; tries < limits.deferred_stop_tries; tries += 1) {
    try {
      const step = decideKeptInstance(await simulate(limits.cluster_tool_max_ms), { resource, node });
      if (step === 'found') return true;
      if (step === 'probe') await requestProbe(resource, node);
      else tries = 0;
    } catch (error) {
      // A stall of this host is no reason to end the guest.
      if (error instanceof ToolTimeoutError) tries = 0;
    }
    await sleep(limits.deferred_stop_poll_ms);
  }
  logWarning(paths, 'Pacemaker neither starts nor probes the instance after its stop; stopping it');
  return false;
}
