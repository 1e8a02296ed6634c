// An agent cannot refuse a demote. It can only keep Pacemaker from the stop that follows, by making the resource unmanaged.
// The setting is in a set of its own with an expiry date, so it ends even if its node dies.
import { wallClock } from '../common/clock.js';
import { limits } from '../common/limits.js';
import { descendants, type Element } from '../common/xml.js';
import { prerequisitesOf } from './constraints.js';
import { readResourceSettings } from './resource-settings.js';
import { idOf, parentOf, vmResources } from './resources.js';
import { cibConfiguration, modifyCib, tool } from './tools.js';

const PREFIX = 'kemari-postpone';
const setId = (resource: string, index = 0): string => `${PREFIX}${index || ''}-${resource}`;

/**
 * The VM's clone, and all resources that start before it. Pacemaker would otherwise stop the storage under an unmanaged guest.
 * Other VMs are left out, because they could not fail over. Pure.
 */
export function resourcesToHold(cib: Element, resource: string): Element[] {
  const vms = vmResources(cib).map(({ primitive }) => parentOf(cib, primitive, 'clone', 'master'));
  // The loop also visits the resources that it adds.
  const held = new Set(readResourceSettings(cib, resource)?.path.slice(0, 1));
  for (const one of held)
    for (const { other, action } of prerequisitesOf(cib, one))
      if (['start', 'promote'].includes(action) && !vms.includes(other)) held.add(other);
  return [...held];
}

/** Makes those resources unmanaged for this time, in one update. @throws AgentError if the update fails */
export async function postpone(resource: string, duration_ms: number): Promise<void> {
  const held = resourcesToHold(await cibConfiguration(), resource);
  if (held.length === 0) throw new Error(`the CIB has no clone of ${resource}`);
  const end = new Date(wallClock() + duration_ms).toISOString().replace(/\.\d+/, '');
  const updates = held.map((one, index) => {
    const id = setId(resource, index);
    const rule = `<rule id="${id}-rule" score="0"><date_expression id="${id}-end" operation="lt" end="${end}"/></rule>`;
    const pair = `<nvpair id="${id}-is-managed" name="is-managed" value="false"/>`;
    const set = `<meta_attributes id="${id}" score="INFINITY">${rule}${pair}</meta_attributes>`;
    return `<${one.name} id="${idOf(one)}">${set}</${one.name}>`;
  });
  // An expired set may have one of these ids in another resource.
  await endPostponement(resource);
  await modifyCib({ xpath: '//configuration/resources', xml: `<resources>${updates.join('')}</resources>` });
}

/** Succeeds if there is none. @throws AgentError if the update fails */
export async function endPostponement(resource: string): Promise<void> {
  const xpath = `//meta_attributes[substring-after(substring-after(@id,'${PREFIX}'),'-')='${resource}']`;
  await tool(
    'cibadmin',
    ['--delete-all', '--force', '--xpath', xpath],
    limits.cib_bytes,
    limits.whole_cib_ms,
  );
}

/** The wall-clock time at which the postponement in the CIB expires, if there is one. Pure. */
export function postponedUntil(cib: Element, resource: string): number | undefined {
  const isOwn = ({ attributes }: Element) => attributes.get('id') === `${setId(resource)}-end`;
  const end = descendants(cib, 'date_expression').find(isOwn)?.attributes.get('end');
  return end === undefined ? undefined : Date.parse(end);
}
