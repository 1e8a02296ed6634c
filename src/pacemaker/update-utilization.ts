// Writes the utilization of a VM to the CIB, unless Pacemaker would stop a resource to make room for it.
//
// Pacemaker places an instance before the agent has read the guest's size, so a higher value can overfill the node. Two VMs
// can also grow at once. An update therefore matches only while the utilization of all resources is what the scheduler saw.
import { monotonic } from '../common/clock.js';
import { descendants, type Element } from '../common/xml.js';
import { parseCib } from './cib.js';
import type { CibUpdate } from './production-settings.js';
import { idOf, vmResources } from './resources.js';
import { cib, modifyCib, setUtilization, tool } from './tools.js';
import type { Utilization } from './utilization.js';
import { ASK_MS, schedulerOf } from './what-if/ask.js';
import { overflowOf, placesByUtilization, raisedValues, type Overflow } from './what-if/capacity.js';
import { copyOf, pairsNamed, type CibCopy } from './what-if/cib-copy.js';

/** An XPath predicate on the resources section that holds while the sum of one attribute is unchanged. Pure. */
function sameSum(configuration: Element, name: string): string {
  const sum = descendants(configuration, 'resources')
    .flatMap((resources) => descendants(resources, 'utilization'))
    .flatMap((set) => pairsNamed(set, (one) => one === name))
    .map(({ attributes }) => attributes.get('value') ?? '')
    .filter((value) => /^\d+$/.test(value))
    .reduce((total, value) => total + Number(value), 0);
  const isNumber = `@value!='' and translate(@value,'0123456789','')=''`;
  return `[sum(.//utilization/nvpair[@name='${name}' and ${isNumber}]/@value)=${sum}]`;
}

/** Builds an update for `cibadmin --modify`. It keeps the ids that exist. Pure. */
export function raisingUpdate({ configuration }: CibCopy, resource: string, raised: Utilization): CibUpdate {
  const sets = vmResources(configuration)
    .filter(({ id }) => id === resource)
    .flatMap(({ primitive }) => primitive.children)
    .filter((one) => one.name === 'utilization' && idOf(one) !== '');
  const content = raised.map(([name, value]) => {
    const pairIn = (one: Element): Element | undefined => pairsNamed(one, (other) => other === name)[0];
    const set = sets.find(pairIn) ?? sets[0];
    const setId = set ? idOf(set) : `${resource}-utilization`;
    const old = set && pairIn(set);
    const pair = `<nvpair id="${old ? idOf(old) : `${setId}-${name}`}" name="${name}" value="${value}"/>`;
    return `<utilization id="${setId}">${pair}</utilization>`;
  });
  const conditions = raised.map(([name]) => sameSum(configuration, name)).join('');
  return {
    xpath: `/cib/configuration/resources${conditions}//primitive[@id='${resource}']`,
    xml: `<primitive id="${resource}">${content.join('')}</primitive>`,
  };
}

/** Undefined unless the placement-strategy counts utilization. @throws AgentError if the cluster does not answer */
async function copyIfCounted(): Promise<CibCopy | undefined> {
  const properties = parseCib(await tool('cibadmin', ['--query', '--scope', 'crm_config']));
  return placesByUtilization(properties) ? copyOf(await cib()) : undefined;
}

/** What `updateUtilization` would find. Changes nothing. @throws AgentError if the cluster or the scheduler fails */
export async function predictOverflow(
  resource: string,
  wanted: Utilization,
  deadline: number,
): Promise<Overflow | undefined> {
  const copy = await copyIfCounted();
  return (
    copy &&
    (await overflowOf(copy, schedulerOf(copy, deadline), resource, raisedValues(copy, resource, wanted)))
  );
}

/**
 * Writes the values that are higher than those in the CIB, if the placement-strategy counts them and they fit.
 * @returns why they do not fit
 * @throws AgentError if the cluster or the scheduler fails
 */
export async function raiseUtilization(
  resource: string,
  wanted: Utilization,
  deadline: number,
): Promise<Overflow | undefined> {
  let failure: { readonly xpath: string; readonly error: unknown } | undefined;
  for (;;) {
    const copy = await copyIfCounted();
    const raised = copy ? raisedValues(copy, resource, wanted) : [];
    if (!copy || raised.length === 0) return undefined;
    const update = raisingUpdate(copy, resource, raised);
    // Only the update of another VM is a reason to try again.
    if (failure?.xpath === update.xpath) throw failure.error;
    const overflow = await overflowOf(copy, schedulerOf(copy, deadline), resource, raised);
    if (overflow) return overflow;
    failure = await modifyCib(update).catch((error: unknown) => ({ xpath: update.xpath, error }));
    if (!failure) return undefined;
  }
}

/** Writes all values, or none if the higher ones do not fit. @throws AgentError if the cluster or the scheduler fails */
export async function updateUtilization(
  resource: string,
  wanted: Utilization,
): Promise<Overflow | undefined> {
  const overflow = await raiseUtilization(resource, wanted, monotonic() + ASK_MS);
  if (!overflow) for (const [name, value] of wanted) await setUtilization(resource, name, value);
  return overflow;
}
