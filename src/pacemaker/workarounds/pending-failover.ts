// Pacemaker promotes a replica only after all starts of the clone have finished. A spare node therefore defers its start
// while a failover is pending. See `actions/deferred-start.ts`.
//
// Pacemaker versions: all. Observed with 2.1.5; no later release is known to differ.
import { attributeName } from '../../common/node-attributes.js';
import { descendants, type Element } from '../../common/xml.js';
import { viewCluster } from '../cluster-view.js';
import { constraintId } from '../fencing-constraint.js';

/** The lowest promotion score of a node with a complete replica. See `fencing/promotion/score.ts`. */
const REPLICA_SCORE_MIN = 100;
const PROMOTED_ROLES: readonly (string | undefined)[] = ['Promoted', 'Master'];

/**
 * Returns the node whose replica waits for its promotion after a node failure, unless Pacemaker might promote `me`
 * instead. The result only affects timing: the promote action verifies its own proof. Pure.
 */
export function nodeAwaitingPromotion(cib: Element, resource: string, me: string): string | undefined {
  const { nodes, target } = viewCluster(cib, resource);
  const online = [...nodes].filter(([, { membership }]) => membership === 'online');
  if (online.length === nodes.size || online.some(([, { role }]) => role === 'promoted')) return undefined;
  if (mayPreferNode(cib, resource, target, me)) return undefined;
  const hasReplica = (node: string) => node !== me && scoreOf(cib, resource, node) >= REPLICA_SCORE_MIN;
  return online.find(([node, { role }]) => role === 'unpromoted' && hasReplica(node))?.[0];
}

function scoreOf(cib: Element, resource: string, node: string): number {
  const pair = descendants(cib, 'node_state')
    .filter(({ attributes }) => attributes.get('uname') === node)
    .flatMap((state) => descendants(state, 'nvpair'))
    .find(({ attributes }) => attributes.get('name') === attributeName('score', resource));
  return Number(pair?.attributes.get('value'));
}

/** Whether a location constraint for the Promoted role may apply to `me`. It would outweigh a missing score. */
function mayPreferNode(cib: Element, resource: string, target: string | undefined, me: string): boolean {
  return descendants(cib, 'rsc_location').some((location) => {
    const { attributes } = location;
    // A constraint without `rsc` uses a pattern or a resource set. One without `node` uses rules.
    const mayApply = (attributes.get('rsc') ?? target) === target && (attributes.get('node') ?? me) === me;
    const isForPromoted = [location, ...descendants(location, 'rule')].some((one) =>
      PROMOTED_ROLES.includes(one.attributes.get('role')),
    );
    return mayApply && isForPromoted && attributes.get('id') !== constraintId(resource);
  });
}
