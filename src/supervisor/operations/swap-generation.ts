import { parseNodeState } from '../../state/attribute.js';
import type { ClusterReader } from '../cluster/cluster-reader.js';

/**
 * Chooses the generation that the switchover target starts after a role reversal. The target must already publish its
 * replica. Any later change of its attribute then shows whether it has resumed the guest. Never throws.
 * @param known the latest generation known to this node
 * @returns undefined if the target does not report a replica
 */
export async function chooseSwapGeneration(
  cluster: ClusterReader,
  secondary: string | null,
  known: number,
): Promise<number | undefined> {
  const published = parseNodeState((await cluster.attribute('node_state')).get(secondary ?? ''));
  return published?.role === 'replica' ? Math.max(published.generation, known) + 1 : undefined;
}
