// The only place where an action other than demote asks for a demotion.
//
// Pacemaker may stop the target of a switchover before it has promoted it, for example to restart the storage there. It also
// records a reload as a start, so it takes a reloaded primary for a secondary until the next monitor. After an action has
// timed out, it may not know the role at all. Observed with 2.1.5; no later release is known to differ.
import { bounded } from '../common/bounded.js';
import { monotonic } from '../common/clock.js';
import { messageOf } from '../common/error.js';
import { limits } from '../common/limits.js';
import type { Environment, ResourcePaths } from '../common/paths.js';
import { writeAll } from '../common/write-all.js';
import { withEngine } from '../engine/client.js';
import { viewCluster } from '../pacemaker/cluster-view.js';
import { actionBudget } from '../pacemaker/environment.js';
import { simulate } from '../pacemaker/simulate.js';
import { recordPromoted } from '../pacemaker/workarounds/stale-monitor.js';
import { cib } from '../pacemaker/tools.js';
import { valuesInEffect } from '../supervisor/cluster/values-in-effect.js';
import { contextOf } from './context.js';
import { requestDemote } from './demote.js';

/**
 * `monitor`: Pacemaker monitors a primary as a secondary. `stop`: it stops an instance that it has promoted and not demoted.
 * `early-stop`: it stops the target of a switchover before its promote. `deferred-stop`: see `deferred-stop.ts`.
 */
type Occasion = 'monitor' | 'stop' | 'early-stop' | 'deferred-stop';

async function isDemoteDue(occasion: Occasion, paths: ResourcePaths, query_ms: number): Promise<boolean> {
  if (occasion === 'deferred-stop') return true;
  const { resource } = paths;
  const { state, peer } = await withEngine(paths.engine_socket, (engine) => engine.status());
  // An unprotected or unmanaged guest keeps running.
  if (occasion === 'monitor') return state === 'protected' && viewCluster(await cib(), resource).managed;
  // With protect=false, the demote looks for a target itself.
  if (occasion === 'stop' && state === 'solo') return !(await valuesInEffect(paths, 'protect')).protect;
  const hasTarget =
    state === 'protected' || (occasion === 'stop' && (state === 'syncing' || state === 'frozen'));
  // If both instances stop, the guest stays here to shut down.
  return hasTarget && peer.node !== null && (await keepsInstance(resource, peer.node, query_ms));
}

export async function keepsInstance(resource: string, node: string, timeout_ms: number): Promise<boolean> {
  const next = await simulate(timeout_ms);
  return next.nodesOf(resource).includes(node) && !next.includes('stop', resource, node);
}

/** Never throws. @param wait_ms how long the caller can wait. The demotion from a monitor continues after that. */
export async function demoteWithoutAction(
  occasion: Occasion,
  env: Environment,
  wait_ms: number,
): Promise<void> {
  const { paths } = contextOf(env);
  const isMonitor = occasion === 'monitor';
  const deadline = monotonic() + (isMonitor ? limits.omitted_demote_ms : wait_ms);
  try {
    const isDue = isDemoteDue(occasion, paths, Math.ceil(Math.min(wait_ms / 4, limits.whole_cib_ms)));
    if (!(await bounded('the queries before the switchover', isDue, wait_ms))) return;
    await requestDemote(env, paths, deadline, isMonitor ? wait_ms : undefined);
    recordPromoted(paths.run_dir, false);
  } catch (error) {
    const then = isMonitor ? 'the next monitor checks it again' : 'the stop continues';
    writeAll(2, `the switchover of ${paths.resource} has not completed; ${then}: ${messageOf(error)}\n`);
  }
}

export function demoteInMonitor(env: Environment): Promise<void> {
  return demoteWithoutAction('monitor', env, Math.ceil(actionBudget(env) / 4));
}
