// The transition that Pacemaker would start now. crm_simulate runs the scheduler's own code on the local copy of the CIB.
import { randomUUID } from 'node:crypto';
import { readFile, rm } from 'node:fs/promises';
import { limits } from '../common/limits.js';
import { descendants, type Element } from '../common/xml.js';
import { parseCib } from './cib.js';
import { tool } from './tools.js';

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

/**
 * @param directory holds the temporary files. By default, crm_simulate flushes a copy of the CIB to a disk that may be busy.
 * @param assumed an action that the scheduler should take for successful, as `RESOURCE_ACTION_0@NODE`
 * @throws AgentError if the cluster does not answer
 */
export async function nextTransition(
  directory: string,
  assumed?: string,
  timeout_ms: number = limits.whole_cib_ms,
): Promise<TransitionGraph> {
  const prefix = `${directory}/${randomUUID()}`;
  const [graph, cib] = [`${prefix}.graph`, `${prefix}.cib`];
  const args = ['--live-check', '--run', '--quiet', '--save-graph', graph, '--save-output', cib];
  if (assumed !== undefined) args.push('--op-inject', `${assumed}=0`);
  try {
    await tool('crm_simulate', args, limits.cib_bytes, timeout_ms);
    return readGraph(parseCib(await readFile(graph, 'utf8'), 'crm_simulate'));
  } finally {
    await Promise.all([graph, cib].map((file) => rm(file, { force: true })));
  }
}

/** Pure. */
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
