import { mkdir, readFile, writeFile } from 'node:fs/promises';
import { execa } from 'execa';
import * as v from 'valibot';
import { monotonic } from '../../common/clock.js';
import { limits } from '../../common/limits.js';
import { runRoot, type Environment, type ResourcePaths } from '../../common/paths.js';
import { awaitExit, identify } from '../../common/process-identity.js';
import { selfCommand } from '../../common/self-command.js';
import { actionBudget } from '../../pacemaker/environment.js';
import { contextOf } from '../context.js';
import { reportPortsAfterProbe } from '../choose-endpoints.js';
import { publishStoppedState } from './publish-state.js';

const identity = v.object({ pid: v.number(), start_time: v.number() });

/** The publisher's PID file. A stopped resource has no run directory, and no resource name starts with a dot. */
function recordOf({ resource }: ResourcePaths, env: Environment): string {
  return `${runRoot(env)}/.${resource}.telling`;
}

/** Publishes the persistent state from a detached process, so that a probe does not wait for the cluster. */
export async function spawnPublisher(paths: ResourcePaths, env: Environment): Promise<void> {
  try {
    await mkdir(runRoot(env), { recursive: true, mode: 0o700 });
    const [program, ...self] = selfCommand();
    // Use a new session and no inherited pipes. Otherwise Pacemaker would wait for the child.
    const child = execa(program, [...self, 'tell-disk'], {
      env,
      extendEnv: false,
      detached: true,
      cleanup: false,
      stdio: 'ignore',
      reject: false,
    });
    child.unref();
    await writeFile(recordOf(paths, env), JSON.stringify(identify(child.pid ?? 0)), { mode: 0o600 });
  } catch {
    // This is safe: without the attribute, other nodes wait for this node before a cold start.
  }
}

/** `kemari tell-disk`: the entry point of the background publisher. */
export async function publishStateCommand(env: Environment): Promise<number> {
  await Promise.all([
    publishStoppedState(contextOf(env).paths, env, 'probe', monotonic() + actionBudget(env)),
    reportPortsAfterProbe(env),
  ]);
  return 0;
}

/** Waits for the publisher of a preceding probe, which could overwrite the attributes that `start` sets. */
export async function awaitPublisher(paths: ResourcePaths, env: Environment): Promise<void> {
  const text = await readFile(recordOf(paths, env), 'utf8').catch(() => '');
  const publisher = v.safeParse(v.pipe(v.string(), v.parseJson(), identity), text);
  if (publisher.success) await awaitExit([publisher.output], limits.publisher_ms);
}
