// Finds the running guest for a command, or names the node that has it.
import { attributeName } from '../../common/node-attributes.js';
import { resourceOfArgument, wasStarted } from '../../actions/context.js';
import { AgentError } from '../../common/error.js';
import { pathsOf, type Environment, type ResourcePaths } from '../../common/paths.js';
import { withEngine } from '../../engine/client.js';
import type { EngineStatus } from '../../engine/messages.js';
import { queryAttributes } from '../../pacemaker/tools.js';
import { parseNodeState } from '../../state/attribute.js';

export interface LocalGuest {
  readonly paths: ResourcePaths;
  readonly engine: EngineStatus;
}

/** @throws AgentError not-permitted: the user is not root; not-running: the guest does not run on this node */
export async function requireLocalGuest(
  command: string,
  name: string,
  env: Environment,
): Promise<LocalGuest> {
  if (process.geteuid?.() !== 0)
    throw new AgentError('not-permitted', `kemari ${command} needs root: run it with sudo`);
  const paths = pathsOf(resourceOfArgument(name, env), env);
  const engine = await localPrimary(paths);
  if (engine) return { paths, engine };
  const { resource } = paths;
  const node = await primaryNode(resource);
  throw new AgentError(
    'not-running',
    node === undefined
      ? `${resource} is not running on any node: check the name and the state with kemari status`
      : `${resource} runs on ${node}: run "kemari ${command} ${resource}" there`,
  );
}

/** The engine status if the guest runs on this node. @throws AgentError if the engine does not answer */
export async function localPrimary(paths: ResourcePaths): Promise<EngineStatus | undefined> {
  if (!wasStarted(paths)) return undefined;
  try {
    const engine = await withEngine(paths.engine_socket, (client) => client.status());
    return engine.role === 'primary' && engine.state !== 'ended' ? engine : undefined;
  } catch (error) {
    if (error instanceof AgentError && error.code === 'not-running') return undefined;
    throw error;
  }
}

export async function primaryNode(resource: string): Promise<string | undefined> {
  const states = await queryAttributes(attributeName('node_state', resource));
  return [...states].find(([, state]) => parseNodeState(state)?.role === 'primary')?.[0];
}
