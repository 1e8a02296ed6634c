// Waits for fencing that outlasts a fault. The fencer completes a request even after the partition has healed.
// If the target has become the DC by then, the cluster reports it as online until its power is cut.
import { descendants, parseXml } from '../../src/common/xml.js';
import type { Lab } from '../lab/lab.js';
import { waitFor } from '../lab/wait-for.js';
import type { FaultContext } from './fault.js';

/** The seconds in this file override the duration of the node's fence requests. See fence_lab. */
export const FENCE_DELAY = '/run/fence_lab.delay_s';
/** While this file exists, the node's fence requests wait. */
export const FENCE_HOLD = '/run/fence_lab.hold';

/** Without --verbose, the history lists only the last completed action. */
const HISTORY = ['stonith_admin', '--history', '*', '--verbose', '--output-as=xml'];

/** Waits until the fence device has powered off one of `nodes` after `since_ms`. */
export async function poweredOff(
  { guest: { lab } }: Pick<FaultContext, 'guest'>,
  since_ms: number,
  nodes = lab.nodes,
): Promise<void> {
  const isOff = async () =>
    (await lab.events()).some(
      ({ time_ms, event, node }) => time_ms >= since_ms && event === 'off' && nodes.includes(node),
    );
  await waitFor(`${nodes.join(' or ')} to be fenced`, isOff, { timeout_ms: 60_000 });
}

/** Waits until no node has a pending fencing request, and until Pacemaker runs on every node. */
export async function fencingFinished(lab: Lab, timeout_ms: number): Promise<void> {
  const onEveryNode = (what: string, probe: (node: string) => Promise<unknown>) =>
    Promise.all(lab.nodes.map((node) => waitFor(`${what} on ${node}`, () => probe(node), { timeout_ms })));
  await onEveryNode('fencing to finish', async (node) => (await countRequests(lab, node, 'pending')) === 0);
  // A target may have answered just before it lost power.
  await onEveryNode('Pacemaker to run', (node) => lab.status(node));
}

/** Waits until the cluster has settled. The DC may request the fencing only after a short partition has healed. */
export async function settledAfterFencing(lab: Lab, timeout_ms: number): Promise<void> {
  const cuts = async () => {
    await fencingFinished(lab, timeout_ms);
    return (await lab.events()).filter(({ event }) => event === 'off').length;
  };
  const before = await cuts();
  const settled = lab.settled(timeout_ms);
  await settled.catch(() => undefined);
  await ((await cuts()) > before ? lab.settled(timeout_ms) : settled);
}

/** Ignores the requests of other nodes, because a request stays pending if its origin fails. */
export async function countRequests(lab: Lab, node: string, status: 'pending' | 'failed'): Promise<number> {
  const history = parseXml(await lab.node(node).run(HISTORY, { timeout_ms: 10_000 }));
  return descendants(history, 'fence_event').filter(
    ({ attributes }) => attributes.get('status') === status && attributes.get('origin') === node,
  ).length;
}
