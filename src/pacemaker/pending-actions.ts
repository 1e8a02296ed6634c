// Pacemaker starts no transition until every action of the previous one has ended. The CIB records those actions as pending.
import { descendants, type Element } from '../common/xml.js';
import { parseCib } from './cib.js';
import { nodeQuery } from './tools.js';

export interface PendingAction {
  readonly resource: string;
  /** Such as `start`. */
  readonly operation: string;
  readonly node: string;
}

/** The DC does not wait for a lost node. The root keeps the query from failing without a match. */
const PENDING =
  "/cib | /cib/status/node_state[not(@in_ccm='false' or @in_ccm='0')]/lrm/*/*/lrm_rsc_op[@op-status='-1']";

/** Reads the local copy of the CIB. @throws AgentError if the cluster does not answer */
export async function pendingActions(): Promise<PendingAction[]> {
  return readPendingActions(
    parseCib(await nodeQuery('cibadmin', ['--query', '--no-children', '--xpath', PENDING])),
  );
}

/** Pure. */
export function readPendingActions(answer: Element): PendingAction[] {
  return descendants(answer, 'lrm_rsc_op').map(({ attributes }) => {
    const get = (name: string): string => attributes.get(name) ?? '';
    const operation = get('operation');
    const instance = get('operation_key').slice(0, get('operation_key').lastIndexOf(`_${operation}_`));
    const resource = instance.replace(/:\d+$/, '');
    return { resource, operation, node: get('on_node') };
  });
}

export function describeAction({ resource, operation, node }: PendingAction): string {
  return `the ${operation} of ${resource} on ${node}`;
}
