import type { ClusterView } from '../pacemaker/cluster-view.js';
import { fencingProblem } from '../pacemaker/power-fencing.js';

/** Why a node cannot resume the guest. */
export type DownReason =
  /** The node was fenced, or it stopped the resource and left the cluster cleanly. */
  | 'fenced'
  /** The node is online and has stopped the resource. */
  | 'stopped';

/**
 * Returns the proof, if any, that the resource does not run on `node`. Pure.
 *
 * Being unreachable is no proof. Neither is leaving without a recorded stop: the resource may have been unmanaged,
 * the stop may have failed, or the history may be lost. If fencing is disabled or does not power nodes off, only an
 * online node can provide proof.
 */
export function downReason(
  cluster: ClusterView,
  node: string,
  allowUnfenced: boolean,
): DownReason | undefined {
  const { nodes, managed, fencing } = cluster;
  const view = nodes.get(node);
  if (!view) return undefined;
  if (view.membership === 'online') return view.role === 'stopped' ? 'stopped' : undefined;
  if (whyFencingIsUnreliable(cluster, allowUnfenced) !== undefined) return undefined;
  if (view.membership === 'fenced') return 'fenced';
  if (view.membership === 'left' && view.role === 'stopped') return 'fenced';
  return allowUnfenced && !fencing && managed && !view.maintenance ? 'fenced' : undefined;
}

/** Returns why fencing is unreliable, unless `allow_unfenced` accepts that. Pure. */
export function whyFencingIsUnreliable(
  { fencing, non_power_agent }: ClusterView,
  allowUnfenced: boolean,
): string | undefined {
  return allowUnfenced ? undefined : fencingProblem(fencing, non_power_agent);
}

/** Whether `node` is fenced or about to be fenced. A switchover to such a node would lose the guest. Pure. */
export function isLost({ nodes, fencing, target }: ClusterView, node: string): boolean {
  const membership = nodes.get(node)?.membership;
  const isAway = membership === 'unclear' || membership === 'fenced' || membership === 'unconfirmed';
  return fencing && target !== undefined && isAway;
}

/** Returns the proof, if any, that `node` does not run the guest. The node may still hold a replica. Pure. */
export function whyNotPromoted(
  cluster: ClusterView,
  node: string,
  allowUnfenced: boolean,
): DownReason | 'demoted' | undefined {
  const view = cluster.nodes.get(node);
  if (view?.membership === 'online' && view.role === 'unpromoted') return 'demoted';
  return downReason(cluster, node, allowUnfenced);
}
