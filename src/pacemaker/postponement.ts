// An agent cannot refuse a demote. It can only keep Pacemaker from the stop that follows, by putting its node in maintenance.
// That also keeps the guest's storage running, and leaves all other nodes managed.
// The attribute is in a set of its own with an expiry date, so it ends even if its node dies.
import { wallClock } from '../common/clock.js';
import { limits } from '../common/limits.js';
import { descendants, type Element } from '../common/xml.js';
import { nodeElement } from './cib.js';
import { idOf } from './resources.js';
import { cibConfiguration, modifyCib, tool } from './tools.js';

const PREFIX = 'kemari-postpone';

/** Puts the node in maintenance for this time. @throws AgentError if the update fails */
export async function postpone(resource: string, node: string, duration_ms: number): Promise<void> {
  const own = nodeElement(await cibConfiguration(), node);
  if (!own) throw new Error(`the CIB has no node ${node}`);
  const id = `${PREFIX}-${resource}`;
  const end = new Date(wallClock() + duration_ms).toISOString().replace(/\.\d+/, '');
  const rule = `<rule id="${id}-rule" score="0"><date_expression id="${id}-end" operation="lt" end="${end}"/></rule>`;
  const pair = `<nvpair id="${id}-maintenance" name="maintenance" value="yes"/>`;
  const set = `<instance_attributes id="${id}" score="INFINITY">${rule}${pair}</instance_attributes>`;
  // pcs writes to the first set of a node, so that one must outlast the postponement.
  const hasSet = descendants(own, 'instance_attributes').some((one) => idOf(one) !== id);
  const first = hasSet ? '' : `<instance_attributes id="nodes-${idOf(own)}"/>`;
  // Another node may have an expired set with this id.
  await endPostponement(resource);
  await modifyCib({
    xpath: `//nodes/node[@id='${idOf(own)}']`,
    xml: `<node id="${idOf(own)}">${first}${set}</node>`,
  });
}

/** Succeeds if there is no postponement. @throws AgentError if the update fails */
export async function endPostponement(resource: string): Promise<void> {
  const set = `//*[@id='${PREFIX}-${resource}']`;
  // crm_attribute changes an attribute in any set. Maintenance that the administrator has set that way must stay.
  const isTakenOver = "nvpair[@name='maintenance'][@value='true' or @value='on']";
  const xpath = `${set}[not(${isTakenOver})] | ${set}[${isTakenOver}]/rule`;
  await tool(
    'cibadmin',
    ['--delete-all', '--force', '--xpath', xpath],
    limits.cib_bytes,
    limits.whole_cib_ms,
  );
}

/** Whether the postponement in the CIB is still in force. Returns undefined if there is none. */
export function postponementOf(cib: Element, resource: string): 'active' | 'expired' | undefined {
  const expression = descendants(cib, 'date_expression').find(
    (one) => idOf(one) === `${PREFIX}-${resource}-end`,
  );
  if (!expression) return undefined;
  return Date.parse(expression.attributes.get('end') ?? '') > wallClock() ? 'active' : 'expired';
}
