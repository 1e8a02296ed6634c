// The part of the actions in a postponed demote. See `supervisor/operations/postponed-demote.ts`.
import { setTimeout as sleep } from 'node:timers/promises';
import { messageOf } from '../common/error.js';
import { limits } from '../common/limits.js';
import type { Environment, ResourcePaths } from '../common/paths.js';
import { writeAll } from '../common/write-all.js';
import { isRunByPacemaker } from '../pacemaker/environment.js';
import { exitCode } from '../pacemaker/exit-codes.js';
import { maintenanceLease, releaseMaintenance } from '../pacemaker/node-maintenance.js';
import { recordRepeatableAction, type RepeatableAction } from '../state/repeatable-action.js';
import { logWarning } from './action-log.js';
import { spawnBackground } from './background-process.js';
import { contextOf } from './context.js';
import { nodeOf } from './node.js';

/** Lets the supervisor postpone the demote that `request` asks for, if Pacemaker has started this action. */
export async function allowPostponement<Result>(
  action: RepeatableAction,
  paths: ResourcePaths,
  env: Environment,
  request: () => Promise<Result>,
): Promise<Result> {
  // A full /run must not fail the action.
  const warn = (step: string) => (error: unknown) => {
    writeAll(2, `failed to ${step} for ${paths.resource}: ${messageOf(error)}\n`);
  };
  if (isRunByPacemaker(env)) await recordRepeatableAction(paths, action).catch(warn('record the action'));
  try {
    return await request();
  } finally {
    const pidFile = `${paths.run_dir}/maintenance-timer`;
    if (maintenanceLease(paths) !== undefined)
      await spawnBackground('expire-maintenance', pidFile, env, limits.maintenance_lease_ms).catch(
        warn('start the timer of the maintenance'),
      );
  }
}

/**
 * `kemari expire-maintenance`: ends the maintenance if the supervisor no longer renews its lease. Pacemaker runs no monitor
 * in maintenance, so nothing else would notice a hung supervisor, or one that has died with its engine.
 */
export async function expireMaintenance(env: Environment): Promise<number> {
  const { paths } = contextOf(env);
  let failures = 0;
  while (failures < limits.maintenance_release_tries) {
    await sleep(limits.tick_ms);
    const lease = maintenanceLease(paths);
    if (lease === undefined) return exitCode.ok;
    if (lease === 'active') continue;
    try {
      await releaseMaintenance(paths, await nodeOf(env));
      logWarning(paths, 'ended the maintenance of this node, because the supervisor no longer renews it');
    } catch (error) {
      failures += 1;
      logWarning(paths, `failed to end the maintenance of this node: ${messageOf(error)}`);
    }
  }
  return exitCode.generic;
}
