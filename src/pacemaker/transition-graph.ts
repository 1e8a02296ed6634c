// Reads the graph of a transition. Pure.
import { descendants, type Element } from '../common/xml.js';

export interface GraphAction {
  /** A `pseudo` action only orders other actions. */
  readonly kind: 'resource' | 'pseudo' | 'cluster';
  /** Such as `promote`, `running` or `stonith`. */
  readonly operation: string;
  /** A primitive or a collective resource, without an instance number. */
  readonly resource: string;
  readonly node: string | undefined;
  /** The meta attributes, without their prefix `CRM_meta_`. */
  readonly meta: (name: string) => string | undefined;
  /** The actions that must complete first. Undefined stands for one that cannot run. */
  readonly inputs: () => readonly (GraphAction | undefined)[];
}

export interface TransitionGraph {
  readonly actions: readonly GraphAction[];
  /** The timeout of a fence action, as the cluster property states it. */
  readonly fencing_timeout: string | undefined;
}

const KINDS: Readonly<Record<string, GraphAction['kind']>> = { rsc_op: 'resource', pseudo_event: 'pseudo' };

export function readGraph(graph: Element): TransitionGraph {
  const actions = new Map<string | undefined, GraphAction>();
  for (const synapse of descendants(graph, 'synapse')) {
    const [action] = descendants(synapse, 'action_set').flatMap(({ children }) => children);
    if (!action) continue;
    const { attributes } = action;
    const [operation = '', key = ''] = [attributes.get('operation'), attributes.get('operation_key')];
    const instance = descendants(action, 'primitive')[0]?.attributes.get('id');
    const triggers = descendants(synapse, 'trigger').flatMap(({ children }) => children);
    actions.set(attributes.get('id'), {
      kind: KINDS[action.name] ?? 'cluster',
      operation,
      resource: (instance ?? key.slice(0, -`_${operation}_0`.length)).replace(/:\d+$/, ''),
      node: attributes.get('on_node'),
      meta: (name) => descendants(action, 'attributes')[0]?.attributes.get(`CRM_meta_${name}`),
      inputs: () => triggers.map((trigger) => actions.get(trigger.attributes.get('id'))),
    });
  }
  const fencing_timeout = graph.attributes.get('fencing-timeout') ?? graph.attributes.get('stonith-timeout');
  return { actions: [...actions.values()], fencing_timeout };
}
