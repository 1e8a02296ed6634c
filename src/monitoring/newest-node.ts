// Names the node that has the current disks of a stopped VM. A protected guest changes its node before it shuts down.
import { attributeName } from '../common/node-attributes.js';
import { queryAttributes } from '../pacemaker/tools.js';
import { parseNodeState, type NodeStates } from '../state/attribute.js';
import type { Verdict, VmEvidence } from './assess.js';

/** @returns undefined unless the states of all nodes prove the answer. Pure. */
export function newestNode(states: NodeStates): string | undefined {
  return [...states].find(([node, own]) => {
    if (own?.owner !== node || (own.sync !== 'solo' && own.sync !== 'clean')) return false;
    return [...states.values()].every(
      (one) =>
        one?.role === 'stopped' &&
        one.sync !== 'unknown' &&
        (one.generation < own.generation || (one.generation === own.generation && one.owner === node)),
    );
  })?.[0];
}

/** Adds that node to the reason of a stopped VM. */
export async function withNewestNode<Result extends Verdict>(
  { resource, cluster }: VmEvidence,
  verdict: Result,
): Promise<Result> {
  if (verdict.state !== 'stopped' || typeof cluster === 'string') return verdict;
  const [published, inconsistent] = await Promise.all([
    queryAttributes(attributeName('node_state', resource)),
    queryAttributes(attributeName('inconsistency', resource)),
  ]);
  const states = new Map(cluster.nodes.map(({ name }) => [name, parseNodeState(published.get(name))]));
  const node = newestNode(states);
  if (node === undefined || inconsistent.has(node)) return verdict;
  return { ...verdict, reason: `${verdict.reason ?? ''}; ${node} has the newest state` };
}
