// An agent cannot refuse a demote. It can only keep Pacemaker from the stop that follows, by making the resource unmanaged.
// The setting is in a set of its own with an expiry date, so it ends even if its node dies.
import { wallClock } from '../common/clock.js';
import { limits } from '../common/limits.js';
import { descendants, type Element } from '../common/xml.js';
import { readResourceSettings } from './resource-settings.js';
import { cibConfiguration, modifyCib, tool } from './tools.js';

const setId = (resource: string): string => `kemari-postpone-${resource}`;

/** Makes the clone unmanaged for this time. @throws AgentError if the update fails */
export async function postpone(resource: string, duration_ms: number): Promise<void> {
  const vm = readResourceSettings(await cibConfiguration(), resource);
  const [id, tag] = [setId(resource), vm?.path[0]?.name ?? 'clone'];
  const end = new Date(wallClock() + duration_ms).toISOString().replace(/\.\d+/, '');
  const rule = `<rule id="${id}-rule" score="0"><date_expression id="${id}-end" operation="lt" end="${end}"/></rule>`;
  const pair = `<nvpair id="${id}-is-managed" name="is-managed" value="false"/>`;
  const set = `<meta_attributes id="${id}" score="INFINITY">${rule}${pair}</meta_attributes>`;
  await modifyCib({
    xpath: `//${tag}[@id='${vm?.clone}']`,
    xml: `<${tag} id="${vm?.clone}">${set}</${tag}>`,
  });
}

/** Succeeds if there is none. @throws AgentError if the update fails */
export async function endPostponement(resource: string): Promise<void> {
  const args = ['--delete', '--xml-text', `<meta_attributes id="${setId(resource)}"/>`];
  await tool('cibadmin', args, limits.cib_bytes, limits.whole_cib_ms);
}

/** The wall-clock time at which the postponement in the CIB expires, if there is one. Pure. */
export function postponedUntil(cib: Element, resource: string): number | undefined {
  const isOwn = ({ attributes }: Element) => attributes.get('id') === `${setId(resource)}-end`;
  const end = descendants(cib, 'date_expression').find(isOwn)?.attributes.get('end');
  return end === undefined ? undefined : Date.parse(end);
}
