// Pacemaker stops retrying a fencing after `stonith-max-attempts`. A repaired device then needs a new request.
import type { FencingRecord } from '../pacemaker/fencing-history.js';
import { banOn, manualConfirmation } from '../pacemaker/obstacles.js';
import type { Verdict, VmEvidence } from './assess.js';

/** Replaces the next step of a VM that waits for a fencing which has failed. Queries the fencer only if a node needs fencing. */
export async function withFailedFencing<Result extends Verdict>(
  { resource, cluster, instances }: VmEvidence,
  verdict: Result,
  records: () => Promise<ReadonlyMap<string, FencingRecord>>,
): Promise<Result> {
  if (typeof cluster === 'string' || !cluster.quorate) return verdict;
  // Any unclean node may run a guest whose state is unknown. A running guest waits only for the node of its replica.
  const concernsVm = (node: string) =>
    verdict.state === 'unknown' ||
    cluster.instances.some((one) => one.resource === resource && one.node === node) ||
    (instances.length < 2 && !banOn(cluster, resource, node, 'secondary'));
  const unclean = cluster.nodes.flatMap((one) => (one.unclean && concernsVm(one.name) ? [one.name] : []));
  if (unclean.length === 0 || !['frozen', 'unknown', 'unprotected'].includes(verdict.state)) return verdict;
  // The reason of protect=false does not concern the fencing.
  if (verdict.turned_off) return verdict;
  const last = await records();
  const node = unclean.find((name) => last.get(name)?.status === 'failed');
  if (node === undefined) return verdict;
  return {
    ...verdict,
    reason: `${verdict.reason ?? ''}; the fencing of ${node} has failed`,
    next_step: `repair the fence device, then ${manualConfirmation([node])}`,
  };
}
