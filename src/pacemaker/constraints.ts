// Reads the constraints that apply to a resource. Tags and resource sets are expanded. Pure.
import { descendants, type Element } from '../common/xml.js';
import { isNo } from './cib.js';
import { INFINITY, isPromotedRole, parseScore } from './resource-settings.js';
import type { PendingAction } from './pending-actions.js';
import { idOf } from './resources.js';

/** A location constraint with a positive score. */
export interface Preference {
  readonly id: string;
  readonly score: number;
  readonly is_promoted_role: boolean;
}

/** An order or a colocation, as seen from the resource that depends on `other`. */
export interface Dependency {
  readonly id: string;
  /** A top-level resource. */
  readonly other: Element;
  /** The constraint names the promotion or the Promoted role of the other resource. */
  readonly is_on_promotion: boolean;
}

export interface Colocation extends Dependency {
  /** The constraint applies only to the promoted instance of the dependent resource. */
  readonly is_promoted_role: boolean;
  readonly score: number;
}

/** An action of `other` that Pacemaker completes before `own_action`, if one transition has both. */
export interface Prerequisite {
  readonly id: string;
  /** A top-level resource. */
  readonly other: Element;
  readonly action: string;
  readonly own_action: string;
}

/** One side of a constraint: the ids that it names, and their action or role. */
interface Side {
  readonly ids: readonly string[];
  readonly detail: string | undefined;
}

const RESOURCE_TYPES = ['primitive', 'group', 'clone', 'master', 'bundle'];

/** The ids by which a constraint can name a top-level resource: its own, those of its members, templates and tags. */
function namesOf(cib: Element, resource: Element): string[] {
  const members = [resource, ...['group', 'primitive'].flatMap((type) => descendants(resource, type))];
  const ids = members.flatMap((one) => [idOf(one), one.attributes.get('template') ?? idOf(one)]);
  const tags = descendants(cib, 'tag').filter(({ children }) =>
    children.some((one) => ids.includes(idOf(one))),
  );
  return [...ids, ...tags.map(idOf)];
}

/** A leading "!" inverts an rsc-pattern. Pacemaker ignores an invalid one. */
export function matchesPattern(pattern: string | undefined, id: string): boolean {
  if (pattern === undefined) return false;
  try {
    return new RegExp(pattern.replace(/^!/, '')).test(id) !== pattern.startsWith('!');
  } catch {
    return false;
  }
}

/** The resource set of a location constraint that has one of these names. */
function setWith({ children }: Element, names: readonly string[]): Element | undefined {
  return children.find((one) => descendants(one, 'resource_ref').some((ref) => names.includes(idOf(ref))));
}

export function locationsOf(cib: Element, resource: Element): Element[] {
  const names = namesOf(cib, resource);
  return descendants(cib, 'rsc_location').filter(
    (location) =>
      names.includes(location.attributes.get('rsc') ?? '') ||
      matchesPattern(location.attributes.get('rsc-pattern'), idOf(resource)) ||
      setWith(location, names) !== undefined,
  );
}

export function preferencesOf(cib: Element, resource: Element): Preference[] {
  const names = namesOf(cib, resource);
  return locationsOf(cib, resource).flatMap((location) => {
    const { attributes, children } = location;
    const set = setWith(location, names);
    const role = set?.attributes.get('role') ?? attributes.get('role');
    return [location, ...children.filter(({ name }) => name === 'rule')]
      .map((one) => ({
        id: idOf(location),
        // A node attribute can have any value.
        score: one.attributes.has('score-attribute') ? INFINITY : parseScore(one.attributes.get('score')),
        is_promoted_role: isPromotedRole(one.attributes.get('role') ?? role),
      }))
      .filter(({ score }) => score > 0);
  });
}

/** Splits the sets of a constraint into pairs of an earlier and a later side: within a sequential set, and between sets. */
function pairsOfSets(constraint: Element, detail: string, isReversedBetweenSets: boolean): [Side, Side][] {
  const sets = descendants(constraint, 'resource_set').map(({ attributes, children }) => ({
    ids: children.map(idOf),
    detail: attributes.get(detail),
    is_sequential: !isNo(attributes.get('sequential')),
  }));
  const within = sets
    .filter(({ is_sequential }) => is_sequential)
    .flatMap((set) =>
      set.ids.map((id, at): [Side, Side] => [
        { ...set, ids: set.ids.slice(0, at) },
        { ...set, ids: [id] },
      ]),
    );
  const ordered = isReversedBetweenSets ? sets.toReversed() : sets;
  return [
    ...within,
    ...ordered.flatMap((set, at) => ordered.slice(0, at).map((one): [Side, Side] => [one, set])),
  ];
}

function sideOf({ attributes }: Element, name: string, detail: string | undefined): Side {
  return { ids: [attributes.get(name) ?? []].flat(), detail };
}

/** The top-level resources on the first side of a pair, if the second side names `resource`. */
function othersOf(cib: Element, resource: Element, [first, second]: readonly [Side, Side]): Element[] {
  if (!namesOf(cib, resource).some((name) => second.ids.includes(name))) return [];
  return descendants(cib, 'resources')
    .flatMap(({ children }) => children)
    .filter((one) => one !== resource && RESOURCE_TYPES.includes(one.name))
    .filter((one) => namesOf(cib, one).some((name) => first.ids.includes(name)));
}

/** The earlier and the later sides of an order constraint. */
function pairsOfOrder(order: Element): [Side, Side][] {
  const action = order.attributes.get('first-action');
  const then = sideOf(order, 'then', order.attributes.get('then-action') ?? action);
  return [[sideOf(order, 'first', action), then], ...pairsOfSets(order, 'action', false)];
}

const INVERSE: Readonly<Record<string, string>> = {
  start: 'stop',
  stop: 'start',
  promote: 'demote',
  demote: 'promote',
};

/** Covers orders of every kind, and the reverse direction of symmetrical orders. */
export function prerequisitesOf(cib: Element, resource: Element): Prerequisite[] {
  const invert = ({ ids, detail = 'start' }: Side): Side => ({ ids, detail: INVERSE[detail] });
  return descendants(cib, 'rsc_order').flatMap((order) => {
    const pairs = pairsOfOrder(order);
    const isOneWay =
      isNo(order.attributes.get('symmetrical')) || order.attributes.get('kind') === 'Serialize';
    const reversed = isOneWay
      ? []
      : pairs.map(([first, then]): [Side, Side] => [invert(then), invert(first)]);
    return [...pairs, ...reversed].flatMap((pair) =>
      othersOf(cib, resource, pair).map((other) => ({
        ...{ id: idOf(order), other },
        action: pair[0].detail ?? 'start',
        own_action: pair[1].detail ?? 'start',
      })),
    );
  });
}

/** Whether an order makes the promotion in `clone` follow one of these actions of primitives. */
export function isPromotedAfter(cib: Element, clone: string, actions: readonly PendingAction[]): boolean {
  return [...descendants(cib, 'clone'), ...descendants(cib, 'master')]
    .filter((one) => idOf(one) === clone)
    .flatMap((one) => prerequisitesOf(cib, one))
    .filter(({ own_action }) => own_action === 'promote')
    .some(({ other, action }) =>
      actions.some((one) => one.operation === action && namesOf(cib, other).includes(one.resource)),
    );
}

/** The orders by which Pacemaker restarts `resource` when it starts or promotes another one. */
export function restartOrdersOf(cib: Element, resource: Element): Dependency[] {
  return descendants(cib, 'rsc_order').flatMap((order) => {
    const { attributes } = order;
    const kind = attributes.get('kind') ?? (attributes.get('score') === '0' ? 'Optional' : 'Mandatory');
    if (kind !== 'Mandatory' || isNo(attributes.get('symmetrical'))) return [];
    return pairsOfOrder(order)
      .filter(([, then]) => (then.detail ?? 'start') === 'start')
      .flatMap((pair) =>
        othersOf(cib, resource, pair).map((other) => ({
          ...{ id: idOf(order), other },
          is_on_promotion: pair[0].detail === 'promote' || pair[0].detail === 'demote',
        })),
      );
  });
}

/** The colocations that place `resource` by the location of another one. */
export function colocationsOf(cib: Element, resource: Element): Colocation[] {
  return descendants(cib, 'rsc_colocation').flatMap((colocation) => {
    const { attributes } = colocation;
    const score = parseScore(attributes.get('score'));
    const plain: [Side, Side] = [
      sideOf(colocation, 'with-rsc', attributes.get('with-rsc-role')),
      sideOf(colocation, 'rsc', attributes.get('rsc-role')),
    ];
    return [plain, ...pairsOfSets(colocation, 'role', true)].flatMap((pair) =>
      othersOf(cib, resource, pair).map((other) => ({
        ...{ id: idOf(colocation), other, score },
        is_on_promotion: isPromotedRole(pair[0].detail),
        is_promoted_role: isPromotedRole(pair[1].detail),
      })),
    );
  });
}
