// What a start does about an earlier instance of the resource on this node.
import { monotonic } from '../common/clock.js';
import { AgentError, messageOf } from '../common/error.js';
import type { Environment, ResourcePaths } from '../common/paths.js';
import { exitCode } from '../pacemaker/exit-codes.js';
import { readProcessRecord } from '../state/process-record.js';
import { ensureSupervisor } from '../supervisor/client/await-supervisor.js';
import { killAll } from '../supervisor/process/kill-all.js';
import { findOrphans, isEngineAlive, orphanReason } from './orphans.js';

/**
 * @returns false after cleaning up an earlier instance that no longer runs
 * @throws AgentError the instance is stopping, or runs without a supervisor; only `stop` may terminate it
 */
export async function runsAlready(
  paths: ResourcePaths,
  env: Environment,
  deadline: number,
): Promise<boolean> {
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

/** @throws AgentError engine-failed: an engine whose run directory was deleted still runs */
export async function refuseOrphans(paths: ResourcePaths): Promise<void> {
  const orphans = await findOrphans(paths);
  if (orphans.length > 0) throw new AgentError('engine-failed', orphanReason(paths, orphans));
}
