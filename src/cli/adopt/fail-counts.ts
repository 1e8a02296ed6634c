// Removes the fail counts that a deleted resource has left. They would keep a new resource with its id from starting.
import { descendants, type Element } from '../../common/xml.js';
import { runOn, type Step } from './step.js';

/** `pcs resource cleanup` needs a configured resource, so the steps delete the node attributes. Pure. */
export function planFailCountRemoval(cib: Element, resource: string, me: string): Step[] {
  if (descendants(cib, 'primitive').some(({ attributes }) => attributes.get('id') === resource)) return [];
  return descendants(cib, 'node_state').flatMap((state) => {
    const node = state.attributes.get('uname') ?? '';
    return descendants(state, 'nvpair')
      .map(({ attributes }) => attributes.get('name') ?? '')
      .filter((name) => ['fail-count', 'last-failure'].some((one) => name.startsWith(`${one}-${resource}#`)))
      .map((name) => runOn(me, 'attrd_updater', '--delete', '--name', name, '--node', node));
  });
}
