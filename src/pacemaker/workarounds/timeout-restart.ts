// Pacemaker treats an action that has timed out like one that has found a fault, and restarts the instance. No on-fail
// setting prevents that safely for a demote, a probe or a monitor of the Unpromoted role. The stop action therefore
// recognizes such a restart. See `actions/deferred-stop.ts`.
//
// Pacemaker versions: all.
import { readFile, rm } from 'node:fs/promises';
import { limits } from '../../common/limits.js';
import { descendants, findAll, type Element } from '../../common/xml.js';
import { parseCib } from '../cib.js';
import { simulate } from '../simulate.js';
import { tool } from '../tools.js';

/** PCMK_EXEC_TIMEOUT. */
const TIMED_OUT = 2;

/** Whether the last failure on `node` is a timeout. Any failed demote counts, because it ends itself before its timeout. */
export async function hasTimedOut(resource: string, node: string, timeout_ms: number): Promise<boolean> {
  const xpath = `//lrm_rsc_op[@id='${resource}_last_failure_0'][@op-status='${TIMED_OUT}' or @operation='demote']`;
  const args = ['--query', '--xpath', xpath];
  // cibadmin fails if nothing matches.
  const text = await tool('cibadmin', args, limits.cib_bytes, timeout_ms).catch(() => undefined);
  if (text === undefined) return false;
  const found = parseCib(text);
  return [found, ...found.children].some(({ attributes }) => attributes.get('on_node') === node);
}

/**
 * Whether the scheduler stops and starts the instance on `node`, and takes nothing away from it in between.
 * @param graphFile a temporary file
 * @throws AgentError if the cluster does not answer
 */
export async function isPlainRestart(
  resource: string,
  node: string,
  graphFile: string,
  timeout_ms: number,
): Promise<boolean> {
  try {
    const next = await simulate(timeout_ms, graphFile);
    if (!next.includes('stop', resource, node) || !next.includes('start', resource, node)) return false;
    const graph = parseCib(await readFile(graphFile, 'utf8'), 'crm_simulate');
    // Such an action belongs to a resource that the VM is ordered after, for example its storage.
    return !actionsAfterStop(graph, resource, node).some(
      (action) => isAction(action, 'stop', node) || isAction(action, 'demote', node),
    );
  } finally {
    await rm(graphFile, { force: true });
  }
}

function isAction({ attributes }: Element, operation: string, node: string): boolean {
  return attributes.get('operation') === operation && attributes.get('on_node') === node;
}

/** The actions that wait for the stop of the instance, also through other actions. Pure. */
function actionsAfterStop(graph: Element, resource: string, node: string): Element[] {
  const idOf = ({ attributes }: Element) => attributes.get('id');
  const synapses = descendants(graph, 'synapse').map((synapse) => ({
    actions: findAll(synapse, 'action_set').flatMap(({ children }) => children),
    inputs: descendants(synapse, 'trigger').flatMap(({ children }) => children.map(idOf)),
  }));
  const stops = synapses
    .flatMap(({ actions }) => actions)
    .filter((one) => isAction(one, 'stop', node) && findAll(one, 'primitive').map(idOf).includes(resource));
  const reached = new Set(stops);
  // The loop also visits the actions that it adds.
  for (const action of reached)
    for (const { actions, inputs } of synapses)
      if (inputs.includes(idOf(action))) for (const one of actions) reached.add(one);
  return [...reached].filter((one) => !stops.includes(one));
}
