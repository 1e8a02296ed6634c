// The checks before a restore. Pure.
import { startEra } from '../common/era.js';
import type { RecordedRole } from '../pacemaker/cluster-view.js';
import type { NodeStates } from '../state/attribute.js';

export interface RestoreEvidence {
  readonly resource: string;
  readonly clone: string;
  readonly me: string;
  readonly is_active_here: boolean;
  readonly peers: NodeStates;
  /** The role on each node, according to Pacemaker. */
  readonly roles: ReadonlyMap<string, RecordedRole>;
  /** The offline nodes that are fenced, or that have left the cluster with the resource stopped. */
  readonly fenced: ReadonlySet<string>;
  readonly now_ms: number;
  /** The generations in the local state.json and in the fencing constraint. */
  readonly generations: readonly number[];
}

export type RestoreDecision =
  /** `absent` lists the fenced peers, whose state is unknown. */
  | { readonly kind: 'allow'; readonly generation: number; readonly absent: readonly string[] }
  /** Pacemaker has yet to record a probe or a stop, as after a cleanup. */
  | { readonly kind: 'wait'; readonly reason: string }
  | { readonly kind: 'refuse'; readonly reason: string };

/**
 * The restored disks get a generation above all others, so that only this node can boot the guest. The generation of an
 * absent node is unknown, so the restore then starts a new era, as a forced boot does.
 */
export function decideRestore(evidence: RestoreEvidence): RestoreDecision {
  const { resource, clone, me, peers, roles } = evidence;
  const running = (node: string): RestoreDecision => ({
    kind: 'refuse',
    reason: `${resource} is not stopped on ${node}: run pcs resource disable ${clone} --wait`,
  });
  const isStarted = (node: string) => roles.get(node) === 'unpromoted' || roles.get(node) === 'promoted';
  if (evidence.is_active_here || isStarted(me)) return running(me);
  let newest = Math.max(0, ...evidence.generations);
  const absent = [...peers].flatMap(([peer, state]) => (!state && evidence.fenced.has(peer) ? [peer] : []));
  for (const [peer, state] of peers) {
    if (absent.includes(peer)) continue;
    if (!state) {
      const reason = `the state of ${resource} on ${peer} is unknown: start or fence that node, or if it is online, run pcs resource refresh ${resource}`;
      return { kind: 'refuse', reason };
    }
    if (state.role !== 'stopped' || isStarted(peer)) return running(peer);
    newest = Math.max(newest, state.generation);
  }
  const unsure = [me, ...peers.keys()].find(
    (node) => !absent.includes(node) && roles.get(node) !== 'stopped',
  );
  if (unsure !== undefined) {
    const reason = `Pacemaker has not confirmed that ${resource} is stopped on ${unsure}: run pcs resource disable ${clone} --wait, and repeat the restore; if it fails again, run kemari doctor`;
    return { kind: 'wait', reason };
  }
  const generation = absent.length === 0 ? newest + 1 : startEra(newest, evidence.now_ms);
  if (generation !== undefined) return { kind: 'allow', generation, absent };
  return {
    kind: 'refuse',
    reason: `generation ${newest} of ${resource} is too high: start ${absent.join(', ')}`,
  };
}
