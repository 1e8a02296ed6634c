// A copy of the CIB, and the assumptions under which the scheduler sees it. Pure.
import { descendants, elementXml, type Element } from '../../common/xml.js';
import { colocationsOf, prerequisitesOf } from '../constraints.js';
import { idOf, pairsOf } from '../resources.js';

/** `replace` puts the XML in the place of the element, and `append` adds it to the element's children. */
export type Edit = readonly [kind: 'replace' | 'append', element: Element, xml: string];

export interface Assumption {
  /** Assumptions with the same key have the same edits. */
  readonly key: string;
  readonly edits: readonly Edit[];
}

export interface CibCopy {
  readonly root: Element;
  readonly configuration: Element;
  readonly status: Element;
}

/** Gives each reference to a rule its own copy of that rule, so that an edit affects only one constraint. */
export function copyOf(cib: Element): CibCopy {
  const rules = new Map(descendants(cib, 'rule').map((rule) => [idOf(rule), rule]));
  let copies = 0;
  const expand = (element: Element, above: readonly Element[]): Element => {
    const target = element.name === 'rule' ? rules.get(element.attributes.get('id-ref') ?? '-') : undefined;
    if (target && !above.includes(target)) return expand(target, [...above, target]);
    const isCopy = above.length > 0 && element.attributes.has('id');
    const own = isCopy ? withAttributes(element, { id: `kemari-copy-${(copies += 1)}` }) : element;
    return { ...own, children: element.children.map((child) => expand(child, above)) };
  };
  const root = expand(cib, []);
  const section = (name: string): Element => root.children.find((one) => one.name === name) ?? root;
  return { root, configuration: section('configuration'), status: section('status') };
}

/** An undefined value removes the attribute. */
export function withAttributes(
  element: Element,
  changes: Readonly<Record<string, string | undefined>>,
): Element {
  const attributes = new Map(element.attributes);
  for (const [name, value] of Object.entries(changes))
    if (value === undefined) attributes.delete(name);
    else attributes.set(name, value);
  return { ...element, attributes };
}

export function removal(element: Element): Edit {
  return ['replace', element, ''];
}

export function newValue(pair: Element, value: string): Edit {
  return ['replace', pair, elementXml(withAttributes(pair, { value }))];
}

export function formatCopy({ root }: CibCopy, assumptions: readonly Assumption[]): string {
  const replaced = new Map<Element, string>();
  const appended = new Map<Element, string>();
  for (const { edits } of new Map(assumptions.map((one) => [one.key, one])).values())
    for (const [kind, element, xml] of edits)
      if (kind === 'replace') replaced.set(element, xml);
      else appended.set(element, (appended.get(element) ?? '') + xml);
  const format = (element: Element): string =>
    replaced.get(element) ??
    elementXml(element, element.children.map(format).join('') + (appended.get(element) ?? ''));
  return format(root);
}

export function nameOf({ attributes }: Element): string {
  return attributes.get('name') ?? '';
}

/** The name/value pairs below an element that have one of these names. */
export function pairsNamed(element: Element, isWanted: (name: string) => boolean): Element[] {
  return descendants(element, 'nvpair').filter((pair) => isWanted(nameOf(pair)));
}

/** @param cib the CIB, its configuration, or any element that contains the properties */
export function propertyOf(cib: Element, name: string): string | undefined {
  return descendants(cib, 'cluster_property_set')
    .map((set) => pairsOf(set).get(name))
    .find((value) => value !== undefined);
}

/** The node's entries in the status section and in the configuration, in that order of precedence. */
export function entriesOf({ configuration, status }: CibCopy, node: string): Element[] {
  return [...status.children, ...descendants(configuration, 'node')].filter(
    ({ attributes }) => attributes.get('uname') === node,
  );
}

/** A top-level resource, and all that it is ordered after or colocated with, directly or not. */
export function withDependencies({ configuration }: CibCopy, resource: Element): Element[] {
  const found = new Set([resource]);
  // The loop also visits the resources that it adds.
  for (const one of found) for (const { other } of dependenciesOf(configuration, one)) found.add(other);
  return [...found];
}

/** The orders and colocations that can keep a resource from starting or from being promoted. */
export function dependenciesOf(cib: Element, resource: Element): { id: string; other: Element }[] {
  const orders = prerequisitesOf(cib, resource).filter(({ own_action }) =>
    ['start', 'promote'].includes(own_action),
  );
  return [...orders, ...colocationsOf(cib, resource)];
}

/** The fail counts of a primitive on a node. */
export function failCounts(copy: CibCopy, primitive: string, node: string): Element[] {
  const isCount = (name: string): boolean =>
    name.replace(/(?::\d+)?(?:#.*)?$/, '') === `fail-count-${primitive}`;
  return entriesOf(copy, node).flatMap((entry) => pairsNamed(entry, isCount));
}

/** Assumes `pcs resource cleanup` on one node. */
export function cleanup(copy: CibCopy, primitive: string, node: string): Assumption {
  const history = entriesOf(copy, node)
    .flatMap((entry) => descendants(entry, 'lrm_resource'))
    .filter((one) => idOf(one).replace(/:\d+$/, '') === primitive);
  return {
    key: `cleanup ${primitive} ${node}`,
    edits: [...history, ...failCounts(copy, primitive, node)].map(removal),
  };
}

/** Assumes the end of every maintenance. The scheduler would leave an unmanaged resource alone, but only until then. */
export function allManaged({ root }: CibCopy): Assumption {
  const off = pairsNamed(root, (name) => name === 'maintenance' || name === 'maintenance-mode');
  const on = pairsNamed(root, (name) => name === 'is-managed');
  const edits = [...off.map((pair) => newValue(pair, 'false')), ...on.map((pair) => newValue(pair, 'true'))];
  return { key: 'all managed', edits };
}
