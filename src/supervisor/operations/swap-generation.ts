import { attributeName } from '../../common/node-attributes.js';
import { queryAttributes } from '../../pacemaker/tools.js';
import { parseNodeState } from '../../state/attribute.js';

/**
 * Chooses the generation that the switchover target starts after a role reversal. The target must already publish its
 * replica. Any later change of its attribute then shows whether it has resumed the guest. Never throws.
 * @param known the latest generation known to this node
 * @returns undefined if the target does not report a replica
 */
export async function chooseSwapGeneration(
  resource: string,
  secondary: string | null,
  known: number,
): Promise<number | undefined> {
  const attributes = await queryAttributes(attributeName('node_state', resource)).catch(
    () => new Map<string, string>(),
  );
  const published = parseNodeState(attributes.get(secondary ?? ''));
  return published?.role === 'replica' ? Math.max(published.generation, known) + 1 : undefined;
}
