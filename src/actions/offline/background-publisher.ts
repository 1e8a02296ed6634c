import { monotonic } from '../../common/clock.js';
import { limits } from '../../common/limits.js';
import { runRoot, type Environment, type ResourcePaths } from '../../common/paths.js';
import { awaitExit, killAndWait } from '../../common/process-identity.js';
import { actionBudget } from '../../pacemaker/environment.js';
import { spawnBackground } from '../background-process.js';
import { findBackground } from '../background-record.js';
import { contextOf } from '../context.js';

/** The publisher's PID file. A stopped resource has no run directory, and no resource name starts with a dot. */
function recordOf({ resource }: ResourcePaths, env: Environment): string {
  return `${runRoot(env)}/.${resource}.telling`;
}

/** Publishes the persistent state from a detached process, so that a probe does not wait for the cluster. */
export async function spawnPublisher(paths: ResourcePaths, env: Environment): Promise<void> {
  // Ignoring a failure is safe: without the attribute, other nodes wait for this node before a cold boot.
  await spawnBackground('tell-disk', recordOf(paths, env), env).catch(() => undefined);
}

/** `kemari tell-disk`: the entry point of the background publisher. */
export async function publishStateCommand(env: Environment): Promise<number> {
  // A start loads this module too, and must not wait for these.
  const [{ publishStoppedState }, { reportPortsAfterProbe }, { answerDiskCheck }, { publishHistory }] =
    await Promise.all([
      import('./publish-state.js'),
      import('../choose-endpoints.js'),
      import('./check-disks.js'),
      import('./publish-history.js'),
    ]);
  await Promise.all([
    publishStoppedState(contextOf(env).paths, env, 'probe', monotonic() + actionBudget(env)),
    reportPortsAfterProbe(env),
    answerDiskCheck(contextOf(env).paths, env),
    publishHistory(contextOf(env).paths, env),
  ]);
  return 0;
}

/** Waits for the publisher of a preceding probe, which could overwrite the attributes that `start` sets. */
export async function awaitPublisher(paths: ResourcePaths, env: Environment): Promise<void> {
  await awaitExit(await findBackground(recordOf(paths, env)), limits.publisher_ms);
  // The supervisor takes over the failover journal and its attribute.
  await killAndWait(await findBackground(paths.journal_process), limits.kill_min_ms);
}
