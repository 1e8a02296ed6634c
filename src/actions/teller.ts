import { mkdir, readFile, writeFile } from 'node:fs/promises';
import { execa } from 'execa';
import * as v from 'valibot';
import { monotonic } from '../common/clock.js';
import { limits } from '../common/limits.js';
import { runRoot, type Environment, type ResourcePaths } from '../common/paths.js';
import { awaitEnd, identify } from '../common/process-identity.js';
import { selfCommand } from '../common/self-command.js';
import { actionBudget } from '../pacemaker/environment.js';
import { contextOf } from './context.js';
import { reportPortsAfterProbe } from './sync-endpoints.js';
import { tellDisk } from './tell-disk.js';

const identity = v.object({ pid: v.number(), start_time: v.number() });

/** Who tells, or has told. No resource can be called so, and where nothing runs there is no run folder. */
function recordOf({ resource }: ResourcePaths, env: Environment): string {
  return `${runRoot(env)}/.${resource}.telling`;
}

/**
 * Leaves a process behind that tells the cluster what is on the disk of this node, where nothing of the resource runs: a probe does not
 * wait for the cluster. If that fails nothing is told, and a cold start elsewhere waits for this node: the safe side.
 */
export async function leaveTeller(paths: ResourcePaths, env: Environment): Promise<void> {
  try {
    await mkdir(runRoot(env), { recursive: true, mode: 0o700 });
    const [program, ...self] = selfCommand();
    // A session of its own, and no end of a pipe of Pacemaker's, which would wait for both.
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
    // As above.
  }
}

/** What the process of {@link leaveTeller} does. */
export async function tellDiskCommand(env: Environment): Promise<number> {
  await Promise.all([
    tellDisk(contextOf(env).paths, env, 'probe', monotonic() + actionBudget(env)),
    reportPortsAfterProbe(env),
  ]);
  return 0;
}

/** A start says something else of this node: what a probe has left to be told is told before. */
export async function awaitTeller(paths: ResourcePaths, env: Environment): Promise<void> {
  const text = await readFile(recordOf(paths, env), 'utf8').catch(() => '');
  const teller = v.safeParse(v.pipe(v.string(), v.parseJson(), identity), text);
  if (teller.success) await awaitEnd([teller.output], limits.telling_ms);
}
