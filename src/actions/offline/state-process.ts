import { execa } from 'execa';
import * as v from 'valibot';
import { bounded } from '../../common/bounded.js';
import { AgentError } from '../../common/error.js';
import type { Environment } from '../../common/paths.js';
import { selfCommand } from '../../common/self-command.js';
import { durableState, type DurableState } from '../../state/durable-state.js';
import type { EngineView } from '../../state/durable-transition.js';

/**
 * Accesses state.json in a child process. A process that is blocked on a hung disk cannot exit, but the action can
 * abandon a blocked child.
 */
function run(command: string, resource: string, env: Environment) {
  const [program, ...self] = selfCommand();
  // The child may outlive the action, so it must not inherit Pacemaker's pipes.
  return execa(program, [...self, command, resource], {
    env,
    extendEnv: false,
    reject: false,
    stdin: 'pipe',
    stderr: 'ignore',
  });
}

/** @returns undefined when there is none. @throws AgentError state-unusable, timeout */
export async function readState(
  resource: string,
  env: Environment,
  timeoutMs: number,
): Promise<DurableState | undefined> {
  const child = run('read-state', resource, env);
  child.stdin.end();
  const { failed, stdout } = await within(child, 'reading state.json', timeoutMs);
  if (failed) throw new AgentError('state-unusable', 'state.json cannot be read');
  return v.parse(v.nullable(durableState), JSON.parse(stdout)) ?? undefined;
}

/** A child process that writes state.json for a stop. */
export interface StateWriter {
  /** @param engine the last known status @throws AgentError state-unusable, timeout */
  settle(engine: EngineView | undefined, timeoutMs: number): Promise<void>;
}

/** Spawns the child in advance to hide its start-up time. */
export function startStateWriter(resource: string, env: Environment): StateWriter {
  const child = run('settle-state', resource, env);
  return {
    async settle(engine, timeoutMs) {
      child.stdin.end(JSON.stringify(engine ?? null));
      const { failed } = await within(child, 'writing state.json', timeoutMs);
      if (failed) throw new AgentError('state-unusable', 'state.json cannot be written');
    },
  };
}

async function within(child: ReturnType<typeof run>, what: string, timeoutMs: number) {
  try {
    return await bounded(what, child, timeoutMs);
  } catch (error) {
    child.kill('SIGKILL');
    throw error;
  }
}
