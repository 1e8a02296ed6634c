// Switches the guest over if Pacemaker omits the demote.
//
// Pacemaker may stop the target of a switchover before it has promoted it, for example to restart the storage there. It also
// records a reload as a start, so it takes a reloaded primary for a secondary until the next monitor. No demote precedes either
// stop.
import { bounded } from '../common/bounded.js';
import { monotonic } from '../common/clock.js';
import { messageOf } from '../common/error.js';
import { limits } from '../common/limits.js';
import type { Environment, ResourcePaths } from '../common/paths.js';
import { writeAll } from '../common/write-all.js';
import { withEngine } from '../engine/client.js';
import { viewCluster } from '../pacemaker/cluster-view.js';
import { actionBudget } from '../pacemaker/environment.js';
import { keepsInstance } from '../pacemaker/workarounds/next-transition.js';
import { recordPromoted } from '../pacemaker/workarounds/stale-monitor.js';
import { cib } from '../pacemaker/tools.js';
import { readProcessRecord } from '../state/process-record.js';
import { valuesInEffect } from '../supervisor/cluster/values-in-effect.js';
import { contextOf } from './context.js';
import { requestDemote } from './demote.js';

/**
 * Switches the guest over if Pacemaker takes its primary for a secondary, and therefore stops it without a demote. This affects
 * the target of a switchover before its promote, and a primary between a reload and its next monitor.
 * If both instances stop, the guest stays here to shut down. Never throws.
 * @param lacksDemote Pacemaker has promoted this instance, and has not demoted it
 */
export async function demoteBeforeStop(
  paths: ResourcePaths,
  env: Environment,
  budget_ms: number,
  lacksDemote: boolean,
): Promise<void> {
  const deadline = monotonic() + budget_ms;
  const query_ms = Math.ceil(Math.min(budget_ms / 4, limits.whole_cib_ms));
  try {
    if (!lacksDemote && typeof (await readProcessRecord(paths)).ahead_since !== 'number') return;
    const { state, peer } = await withEngine(paths.engine_socket, (engine) => engine.status());
    const hasTarget = state === 'protected' || (lacksDemote && (state === 'syncing' || state === 'frozen'));
    // With protect=false, the demote looks for a target itself.
    const isOff = lacksDemote && state === 'solo' && !(await valuesInEffect(paths, 'protect')).protect;
    if (isOff || (hasTarget && peer.node && (await keepsInstance(paths.resource, peer.node, query_ms))))
      await requestDemote(env, paths, deadline);
  } catch (error) {
    writeAll(
      2,
      `the switchover of ${paths.resource} has not completed; the stop continues: ${messageOf(error)}\n`,
    );
  }
}

/**
 * Switches a protected guest over from a monitor, because Pacemaker has omitted the demote. An unprotected or unmanaged guest
 * keeps running. Never throws.
 */
export async function demoteInMonitor(env: Environment): Promise<void> {
  const { paths } = contextOf(env);
  const step_ms = Math.ceil(actionBudget(env) / 4);
  try {
    const [{ state }, root] = await bounded(
      'the queries before the switchover',
      Promise.all([withEngine(paths.engine_socket, (engine) => engine.status()), cib()]),
      step_ms,
    );
    if (state !== 'protected' || !viewCluster(root, paths.resource).managed) return;
    await requestDemote(env, paths, monotonic() + limits.omitted_demote_ms, step_ms);
    recordPromoted(paths.run_dir, false);
  } catch (error) {
    writeAll(
      2,
      `the switchover of ${paths.resource} has not completed; the next monitor checks it again: ${messageOf(error)}\n`,
    );
  }
}
