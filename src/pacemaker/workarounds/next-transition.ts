// Pacemaker can stop a primary without a demote, for example after a reload, which it records as a start. The stop
// action then asks the scheduler whether the other instance stays. See `actions/omitted-demote.ts`.
//
// Pacemaker versions: all. Observed with 2.1.5; no later release is known to differ.
import { limits } from '../../common/limits.js';
import { descendants, type Element } from '../../common/xml.js';
import { parseCib } from '../cib.js';
import { tool } from '../tools.js';

/** Whether the scheduler leaves the instance on `node` running. @throws AgentError if the cluster does not answer */
export async function keepsInstance(resource: string, node: string, timeout_ms: number): Promise<boolean> {
  const args = ['--live-check', '--simulate', '--output-as=xml'];
  const output = parseCib(await tool('crm_simulate', args, limits.cib_bytes, timeout_ms), 'crm_simulate');
  const find = (section: string, name: string, key: string): Element[] =>
    descendants(output, section)
      .flatMap((one) => descendants(one, name))
      .filter(({ attributes }) => attributes.get(key)?.replace(/:\d+$/, '') === resource);
  const remains = find('revised_cluster_status', 'resource', 'id').some(({ children }) =>
    children.some(({ attributes }) => attributes.get('name') === node),
  );
  const isStopped = find('transition', 'rsc_action', 'resource').some(
    ({ attributes }) => attributes.get('op') === 'stop' && attributes.get('node') === node,
  );
  return remains && !isStopped;
}
