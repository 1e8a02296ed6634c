// Reads the meta attributes and operations of a VM as the scheduler resolves them, including defaults. Pure.
import { descendants, type Element } from '../common/xml.js';
import { isNo, namesOfNodes } from './cib.js';
import { idOf, parentOf, vmResources } from './resources.js';

/** Pacemaker limits all scores to this range. */
export const INFINITY = 1_000_000;

export interface Operation {
  readonly id: string;
  readonly name: string;
  /** As configured, such as `5s`. Undefined unless the operation is recurring. */
  readonly interval: string | undefined;
  readonly is_promoted_role: boolean;
  readonly timeout: string | undefined;
  readonly on_fail: string | undefined;
  readonly check_level: number;
  /** The operation's own instance attributes. */
  readonly parameter_names: readonly string[];
  /** The operation belongs to a resource template. */
  readonly is_inherited: boolean;
}

export interface ResourceSettings {
  readonly id: string;
  /** The elements from the clone down to the primitive. Empty if the resource is not a clone. */
  readonly path: readonly Element[];
  readonly clone: string | undefined;
  /** A meta attribute of the instances. The primitive overrides its parents, which override the defaults. */
  readonly meta: (name: string) => string | undefined;
  /** A meta attribute of the clone itself, such as `interleave`. */
  readonly cloneMeta: (name: string) => string | undefined;
  readonly resourceDefault: (name: string) => string | undefined;
  /** The value that the operation defaults give to an operation of this name. */
  readonly operationDefault: (operation: string, name: string) => string | undefined;
  /** The enabled operations. */
  readonly operations: readonly Operation[];
  /** `clone-max` leaves some nodes without an instance. */
  readonly has_spare_nodes: boolean;
}

/** Returns 0 for an invalid score, as Pacemaker does. */
export function parseScore(text: string | undefined): number {
  const infinite = /^([+-]?)INFINITY$/i.exec(text ?? '');
  if (infinite) return infinite[1] === '-' ? -INFINITY : INFINITY;
  return Math.max(-INFINITY, Math.min(INFINITY, Number.parseInt(text ?? '', 10) || 0));
}

/** Pacemaker 2.1 renamed Master to Promoted. */
export function isPromotedRole(role: string | undefined): boolean {
  return /^(?:promoted|master)$/i.test(role ?? '');
}

const AGENT = { class: 'ocf', provider: 'kemari', type: 'vm' } as const;

/** Evaluates the conditions on the agent and the operation name. Any other condition counts as met. */
function mayApply(condition: Element, operation: string | undefined): boolean {
  const { name, attributes, children } = condition;
  if (name === 'rsc_expression')
    return Object.entries(AGENT).every(([key, value]) => (attributes.get(key) ?? value) === value);
  if (name === 'op_expression') return attributes.get('name') === operation;
  if (name !== 'rule' || children.length === 0) return true;
  const results = children.map((child) => mayApply(child, operation));
  return attributes.get('boolean-op') === 'or' ? results.includes(true) : !results.includes(false);
}

function resolve(cib: Element, element: Element): Element {
  const id = element.attributes.get('id-ref');
  if (id === undefined) return element;
  return descendants(cib, element.name).find((one) => idOf(one) === id) ?? element;
}

function childrenOf(cib: Element, element: Element, name: string): Element[] {
  return element.children.filter((child) => child.name === name).map((child) => resolve(cib, child));
}

/** The pairs in the sets of these elements, in order of precedence. */
function pairsIn(cib: Element, places: readonly Element[], type: string, operation?: string): Element[] {
  const scoreOf = (set: Element) => parseScore(set.attributes.get('score'));
  return places
    .flatMap((place) => childrenOf(cib, place, type).sort((a, b) => scoreOf(b) - scoreOf(a)))
    .filter((set) => childrenOf(cib, set, 'rule').every((rule) => mayApply(rule, operation)))
    .flatMap((set) => childrenOf(cib, set, 'nvpair'));
}

function valueOf(pairs: readonly Element[], name: string): string | undefined {
  return pairs.find(({ attributes }) => attributes.get('name') === name)?.attributes.get('value');
}

function readOperation(cib: Element, op: Element, is_inherited: boolean): Operation[] {
  const name = op.attributes.get('name') ?? '';
  const meta = pairsIn(cib, [op, ...descendants(cib, 'op_defaults')], 'meta_attributes', name);
  const setting = (key: string) => op.attributes.get(key) ?? valueOf(meta, key);
  if (isNo(setting('enabled'))) return [];
  const parameters = pairsIn(cib, [op], 'instance_attributes', name);
  const interval = op.attributes.get('interval') ?? '';
  return [
    {
      ...{ id: idOf(op), name, is_inherited },
      interval: /[1-9]/.test(interval) ? interval : undefined,
      is_promoted_role: isPromotedRole(op.attributes.get('role')),
      timeout: setting('timeout'),
      on_fail: setting('on-fail'),
      check_level: Number(valueOf(parameters, 'OCF_CHECK_LEVEL')) || 0,
      parameter_names: parameters.flatMap(({ attributes }) => attributes.get('name') ?? []),
    },
  ];
}

/**
 * @param cib the CIB or its configuration section
 * @returns undefined if the cluster has no such VM
 */
export function readResourceSettings(cib: Element, id: string): ResourceSettings | undefined {
  const primitive = vmResources(cib).find((vm) => vm.id === id)?.primitive;
  if (!primitive) return undefined;
  const template = descendants(cib, 'template').filter(
    (one) => idOf(one) === primitive.attributes.get('template'),
  );
  const clone = parentOf(cib, primitive, 'clone', 'master');
  const parents = [parentOf(cib, primitive, 'group'), clone].filter((one) => one !== undefined);
  const defaults = descendants(cib, 'rsc_defaults');
  const meta = pairsIn(cib, [primitive, ...template, ...parents, ...defaults], 'meta_attributes');
  const cloneMeta = clone ? pairsIn(cib, [clone, ...defaults], 'meta_attributes') : [];
  return {
    id,
    path: clone ? [primitive, ...parents].reverse() : [],
    clone: clone && idOf(clone),
    meta: (name) => valueOf(meta, name),
    cloneMeta: (name) => valueOf(cloneMeta, name),
    resourceDefault: (name) => valueOf(pairsIn(cib, defaults, 'meta_attributes'), name),
    operationDefault: (operation, name) =>
      valueOf(pairsIn(cib, descendants(cib, 'op_defaults'), 'meta_attributes', operation), name),
    operations: [primitive, ...template].flatMap((place) =>
      childrenOf(cib, place, 'operations')
        .flatMap((list) => childrenOf(cib, list, 'op'))
        .flatMap((op) => readOperation(cib, op, place !== primitive)),
    ),
    has_spare_nodes: Number(valueOf(cloneMeta, 'clone-max')) < namesOfNodes(cib).length,
  };
}

/** The monitor that detects a failed primary. Deeper monitors check the guest. */
export function isPrimaryMonitor({ name, interval, is_promoted_role, check_level }: Operation): boolean {
  return name === 'monitor' && interval !== undefined && is_promoted_role && check_level === 0;
}
