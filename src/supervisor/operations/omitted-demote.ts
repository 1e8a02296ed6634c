// The only place that decides whether Pacemaker has omitted a demote action. `demote.ts` then demotes the guest.
//
// Pacemaker may stop the target of a switchover before it has promoted it, for example to restart the storage there. It also
// records a reload as a start, so it takes a reloaded primary for a secondary until the next monitor. After an action has
// timed out, it may not know the role at all. Observed with 2.1.5; no later release is known to differ.
import { limits } from '../../common/limits.js';
import type { ResourcePaths } from '../../common/paths.js';
import { withEngine } from '../../engine/client.js';
import { localAction, scheduledDemotion } from '../../fencing/scheduled-steps.js';
import { viewCluster } from '../../pacemaker/cluster-view.js';
import { clusterView } from '../../pacemaker/dc-query.js';
import { maintenanceLease } from '../../pacemaker/node-maintenance.js';
import { pendingActions } from '../../pacemaker/pending-actions.js';
import { controllerState, IDLE } from '../../pacemaker/report-failure.js';
import { nextTransition, simulate } from '../../pacemaker/simulate.js';
import { cib } from '../../pacemaker/tools.js';
import { valuesInEffect } from '../cluster/values-in-effect.js';

/**
 * `monitor`: Pacemaker monitors a primary as a secondary. `stop`: it stops an instance that it has promoted and not demoted.
 * `early-stop`: it stops the target of a switchover before its promote. `deferred-stop`: see `actions/deferred-stop.ts`.
 */
export type Occasion = 'monitor' | 'stop' | 'early-stop' | 'deferred-stop';

export async function isDemoteDue(
  occasion: Occasion,
  paths: ResourcePaths,
  query_ms: number,
): Promise<boolean> {
  if (occasion === 'deferred-stop') return true;
  // The stop follows a postponed demote, so it is postponed too.
  if (occasion === 'stop' && maintenanceLease(paths) !== undefined) return true;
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
  return next.nodesOf(resource).includes(node) && !localAction(next, { resource, node }, 'stop');
}

/**
 * Pacemaker sends no demote for a guest that runs before its promote. This function therefore asks the scheduler what it
 * would do after that promote, for example about a ban of the Promoted role.
 */
export async function demotionAfterPromote(
  resource: string,
  node: string,
): Promise<'move' | 'pause' | undefined> {
  // The administrator can still take a change back while Pacemaker is busy.
  const hasOtherAction = (await pendingActions()).some((one) => one.resource !== resource);
  if (hasOtherAction && (await controllerState()) !== IDLE) return undefined;
  // A restarted Pacemaker lacks the score until its probe.
  const { nodes } = await clusterView(resource, node, limits.cluster_tool_ms);
  if (nodes.get(node)?.role !== 'unpromoted') return undefined;
  // In maintenance, a failed primary keeps its role, and the scheduler would demote the guest that has replaced it.
  if ([...nodes.values()].some((one) => one.maintenance && one.role !== 'stopped')) return undefined;
  const graph = await nextTransition(limits.whole_cib_ms, `${resource}_promote_0@${node}`);
  return scheduledDemotion(graph, { resource, node });
}
