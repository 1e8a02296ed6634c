// Reads resource definitions from the CIB.
import { descendants, type Element } from '../common/xml.js';
import { isYes } from './cib.js';

/**
 * Returns the name/value pairs of an element, or only those in its sets of the given type.
 * The first pair of a name wins. Rules are not evaluated.
 */
export function pairsOf(element: Element, set?: string): Map<string, string> {
  const sets = set === undefined ? [element] : element.children.filter(({ name }) => name === set);
  const pairs = new Map<string, string>();
  for (const { attributes } of sets.flatMap((one) => descendants(one, 'nvpair'))) {
    const [name, value] = [attributes.get('name'), attributes.get('value')];
    if (name !== undefined && value !== undefined && !pairs.has(name)) pairs.set(name, value);
  }
  return pairs;
}

export function idOf({ attributes }: Element): string {
  return attributes.get('id') ?? '';
}

export interface VmResource {
  readonly id: string;
  readonly primitive: Element;
  /** Includes the parameters inherited from a resource template. */
  readonly parameters: ReadonlyMap<string, string>;
}

export interface Primitive extends VmResource {
  /** The element that names the agent: the resource template, or the primitive itself. */
  readonly base: Element;
}

export function primitives(cib: Element): Primitive[] {
  const templates = descendants(cib, 'template');
  return descendants(cib, 'primitive').map((primitive) => {
    const base = templates.find((one) => idOf(one) === primitive.attributes.get('template')) ?? primitive;
    const parameters = new Map([base, primitive].flatMap((one) => [...pairsOf(one, 'instance_attributes')]));
    return { id: idOf(primitive), primitive, base, parameters };
  });
}

/** Lists the ocf:kemari:vm resources in CIB order. */
export function vmResources(cib: Element): VmResource[] {
  return primitives(cib).filter(
    ({ base: { attributes } }) => attributes.get('provider') === 'kemari' && attributes.get('type') === 'vm',
  );
}

/** Finds the element of one of the given types that contains the primitive. */
export function parentOf(cib: Element, primitive: Element, ...types: readonly string[]): Element | undefined {
  return types
    .flatMap((type) => descendants(cib, type))
    .find((one) => descendants(one, 'primitive').includes(primitive));
}

/** The ID by which pcs commands address a VM: that of its clone, or its own if it has no clone. */
export function cloneIdOf(cib: Element, { id, primitive }: VmResource): string {
  const clone = parentOf(cib, primitive, 'clone', 'master');
  return clone ? idOf(clone) : id;
}

/** The agents that provide storage. A VM that leaves their group would lose its order after them. */
const STORAGE_AGENT = /^(?:Filesystem|LVM.*|ZFS|Raid1|mdraid|iscsi|crypt)$/;

/** Returns the commands that make the resource a promotable clone, or undefined if it already is one. */
export function makePromotableCommand(cib: Element, primitive: Element): string | undefined {
  const [clone, group] = [parentOf(cib, primitive, 'clone', 'master'), parentOf(cib, primitive, 'group')];
  if (clone && isPromotable(cib, clone)) return undefined;
  const members = group ? descendants(group, 'primitive') : [];
  if (members.some(({ attributes }) => STORAGE_AGENT.test(attributes.get('type') ?? '')))
    return 'the steps for storage under "Groups" in docs/migrating.md';
  // A promotable group would also run its other members on every node, such as an address or a file system.
  if (group && members.length > 1)
    return `pcs resource group remove ${idOf(group)} ${idOf(primitive)}; pcs resource promotable ${idOf(primitive)}`;
  return clone
    ? `pcs resource meta ${idOf(clone)} promotable=true`
    : `pcs resource promotable ${idOf(group ?? primitive)}`;
}

function isPromotable(cib: Element, clone: Element): boolean {
  const promotable = [clone, ...descendants(cib, 'rsc_defaults')]
    .map((one) => pairsOf(one, 'meta_attributes').get('promotable'))
    .find((value) => value !== undefined);
  return clone.name === 'master' || isYes(promotable);
}
