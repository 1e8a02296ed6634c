import { existsSync } from 'node:fs';
import { resourceName } from '../pacemaker/environment.js';
import { isValidResourceName, pathsOf, type Environment, type ResourcePaths } from '../common/paths.js';

export interface ActionContext {
  readonly env: Environment;
  readonly resource: string;
  readonly paths: ResourcePaths;
}

/** @throws AgentError bad-parameter: the resource name is invalid */
export function contextOf(env: Environment): ActionContext {
  const resource = resourceName(env);
  return { env, resource, paths: pathsOf(resource, env) };
}

/**
 * For probe and stop, which must succeed for any resource name: Pacemaker fences a node after a failed stop.
 *
 * @returns undefined if `start` rejects the name, so that no instance can be running
 */
export function pathsIfStartable(env: Environment): ResourcePaths | undefined {
  const resource = resourceName(env);
  return isValidResourceName(resource) ? pathsOf(resource, env) : undefined;
}

/** Whether the run directory exists. It is created by `start`, and removed by `stop` or a reboot. */
export function wasStarted(paths: ResourcePaths): boolean {
  return existsSync(paths.run_dir);
}

/**
 * Maps a command-line argument to a resource name. `pcs status` shows vm1 as vm1-clone, vm1-master or vm1:0.
 * A resource on this node that has exactly the given name takes precedence.
 */
export function resourceOfArgument(argument: string, env: Environment): string {
  const name = argument.trim().replace(/:\d+$/, '');
  const primitive = name.replace(/(?<=.)-(?:clone|master)$/, '');
  if (primitive === name || !isValidResourceName(name)) return primitive;
  const paths = pathsOf(name, env);
  return wasStarted(paths) || existsSync(paths.state_dir) ? name : primitive;
}
