import { AgentError } from '../common/error.js';
import type { ResourcePaths } from '../common/paths.js';
import { isAlive, type ProcessIdentity } from '../common/process-identity.js';
import { findProcesses, type ProcessRecord } from '../state/process-record.js';
import { wasStarted } from './context.js';

/** Finds the processes of a resource whose run directory was deleted. */
export async function findOrphans(paths: ResourcePaths): Promise<readonly ProcessIdentity[]> {
  const found = await findProcesses(paths);
  // A concurrent start may have created the directory during the search.
  return wasStarted(paths) ? [] : found;
}

export function orphanReason(paths: ResourcePaths, orphans: readonly ProcessIdentity[]): string {
  const pids = orphans.map(({ pid }) => pid).join(', ');
  return `${paths.resource} is running, but its run directory is missing: stop the resource (${paths.run_dir}, PID ${pids})`;
}

/** Searches /proc if the process record does not list an engine, because the record may be damaged. */
export async function isEngineAlive(paths: ResourcePaths, { engine }: ProcessRecord): Promise<boolean> {
  return engine ? isAlive(engine) : (await findProcesses(paths, 'engine')).length > 0;
}

/** The error for an action that finds no run directory. */
export async function noRunDirError(paths: ResourcePaths, remedy = ''): Promise<AgentError> {
  const orphans = await findOrphans(paths);
  return orphans.length > 0
    ? new AgentError('engine-failed', orphanReason(paths, orphans))
    : new AgentError('not-running', `${paths.resource} does not run on this node${remedy}`);
}
