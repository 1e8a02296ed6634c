// Waits for fencing that outlasts a fault. The fencer completes a request even after the partition has healed.
// If the target has become the DC by then, the cluster reports it as online until its power is cut.
import { descendants, parseXml } from '../../src/common/xml.js';
import type { Lab } from '../lab/lab.js';
import { waitFor } from '../lab/wait-for.js';

/** Without --verbose, the history lists only the last completed action. */
const HISTORY = ['stonith_admin', '--history', '*', '--verbose', '--output-as=xml'];

/** Waits until no node has a pending fencing request, and until Pacemaker runs on every node. */
export async function fencingFinished(lab: Lab, timeout_ms: number): Promise<void> {
  const onEveryNode = (what: string, probe: (node: string) => Promise<unknown>) =>
    Promise.all(lab.nodes.map((node) => waitFor(`${what} on ${node}`, () => probe(node), { timeout_ms })));
  await onEveryNode('fencing to finish', async (node) => !(await hasPendingRequest(lab, node)));
  // A target may have answered just before it lost power.
  await onEveryNode('Pacemaker to run', (node) => lab.status(node));
}

/** Ignores the requests of other nodes, because a request stays pending if its origin fails. */
async function hasPendingRequest(lab: Lab, node: string): Promise<boolean> {
  const history = parseXml(await lab.node(node).run(HISTORY, { timeout_ms: 10_000 }));
  return descendants(history, 'fence_event').some(
    ({ attributes }) => attributes.get('status') === 'pending' && attributes.get('origin') === node,
  );
}
