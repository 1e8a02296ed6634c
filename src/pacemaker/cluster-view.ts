import { descendants, type Element } from '../common/xml.js';
import { parseConstraint, type FencingConstraint } from './fencing-constraint.js';
import { isNo, isYes } from './cib.js';
import { isUnfenced } from './fencing-properties.js';
import { nonPowerFenceAgent } from './power-fencing.js';

/** A node's membership, derived from its node_state element. */
export type Membership =
  | 'online'
  /** The fencing history confirms that the node was fenced. */
  | 'fenced'
  /**
   * The node is offline and has no resource history. Either it was fenced, or the CIB lost its status section. In the
   * latter case, the DC assumes a clean shutdown and promotes another node without fencing.
   */
  | 'unconfirmed'
  /** Pacemaker shut down cleanly and stopped its managed resources. */
  | 'left'
  /** Any other state. The node may still run the guest. */
  | 'unclear';

/** The role of the resource on a node, according to the operation history. */
export type RecordedRole =
  | 'stopped'
  | 'unpromoted'
  | 'promoted'
  /** The history is empty. */
  | 'unknown'
  /** The operations are contradictory, pending or failed. */
  | 'unclear';

export interface NodeView {
  readonly membership: Membership;
  /** A node in maintenance mode leaves its resources running when Pacemaker stops. */
  readonly maintenance: boolean;
  readonly role: RecordedRole;
  /** The node has left the membership unexpectedly, so Pacemaker fences it. */
  readonly awaits_fencing?: true;
  /** Pacemaker has not found the resource agent, or its interpreter, in any operation. */
  readonly lacks_agent?: true;
}

/** The state of one resource in the DC's copy of the CIB. */
export interface ClusterView {
  /** Whether the DC's partition has quorum. */
  readonly quorate: boolean;
  readonly dc: string | undefined;
  readonly fencing: boolean;
  /** The agent of a fencing device that does not power its target off. */
  readonly non_power_agent: string | undefined;
  /** Pacemaker starts and stops the resource. */
  readonly managed: boolean;
  /** The resource id for the fencing constraint. Undefined if the resource is not in the CIB. */
  readonly target: string | undefined;
  /** Null if the fencing constraint has an unknown format. */
  readonly constraint: FencingConstraint | null | undefined;
  readonly nodes: ReadonlyMap<string, NodeView>;
  /** The last fencing time of each node, in Unix milliseconds. Absent if the fencer was not queried. */
  readonly fencings?: ReadonlyMap<string, number>;
  /** The same without the records that a wrong clock has dated in the future. Such a record would hide every later fencing. */
  readonly past_fencings?: ReadonlyMap<string, number>;
}

/** Reads the CIB of Pacemaker 2.1 and 3.0, or its excerpt. `cib-excerpt.ts` must select all that this reads. Pure. */
export function viewCluster(cib: Element, resource: string): ClusterView {
  const section = (name: string) => descendants(cib, name)[0];
  const properties = section('crm_config');
  const constraints = section('constraints');
  const primitive = descendants(cib, 'primitive').find((one) => one.attributes.get('id') === resource);
  const clone = [...descendants(cib, 'clone'), ...descendants(cib, 'master')].find((one) =>
    descendants(one, 'primitive').some((inside) => inside.attributes.get('id') === resource),
  );
  const places = [properties, section('rsc_defaults'), clone, primitive];
  const isPendingKnown = recordsPending([section('op_defaults'), clone, primitive]);
  return {
    quorate: isYes(cib.attributes.get('have-quorum')),
    dc: nodeById(cib, cib.attributes.get('dc-uuid')),
    fencing: properties === undefined || !isUnfenced(properties),
    non_power_agent: nonPowerFenceAgent(cib),
    managed: places.every((place) => place === undefined || isManaged(place)),
    target: (clone ?? primitive)?.attributes.get('id'),
    constraint: constraints ? parseConstraint(resource, constraints) : undefined,
    nodes: new Map(
      descendants(cib, 'node_state').flatMap((state) => {
        const name = state.attributes.get('uname');
        if (name === undefined || isYes(state.attributes.get('remote_node'))) return [];
        const view = viewNode(cib, state, name, resource);
        // Without record-pending, an unrecorded start may be in progress, unless the node has left.
        const isSure = isPendingKnown || view.membership === 'left' || view.role === 'promoted';
        const role = isSure ? view.role : 'unclear';
        return [[name, { ...view, role }] as const];
      }),
    ),
  };
}

function nodeById(cib: Element, id: string | undefined): string | undefined {
  const node = descendants(cib, 'node').find((one) => one.attributes.get('id') === id);
  return node?.attributes.get('uname');
}

function isManaged(place: Element): boolean {
  return !descendants(place, 'nvpair').some(({ attributes }) => {
    const [name, value] = [attributes.get('name'), attributes.get('value')];
    if (name === 'is-managed' || name === 'is-managed-default') return !isYes(value);
    return (name === 'maintenance' || name === 'maintenance-mode') && isYes(value);
  });
}

/** Whether record-pending is enabled, which is the default. */
function recordsPending(places: readonly (Element | undefined)[]): boolean {
  return !places.some((place) =>
    (place ? [place, ...descendants(place, 'op'), ...descendants(place, 'nvpair')] : []).some(
      ({ attributes }) =>
        isNo(attributes.get('record-pending')) ||
        (attributes.get('name') === 'record-pending' && isNo(attributes.get('value'))),
    ),
  );
}

function viewNode(cib: Element, state: Element, name: string, resource: string): NodeView {
  const permanent = descendants(cib, 'node').find((one) => one.attributes.get('uname') === name);
  const transient = state.children.filter((one) => one.name === 'transient_attributes');
  const attributes = [...(permanent ? [permanent] : []), ...transient].flatMap((one) =>
    descendants(one, 'nvpair'),
  );
  const operations = descendants(state, 'lrm_resource')
    .filter((one) => isInstance(one.attributes.get('id') ?? '', resource))
    .flatMap((one) => descendants(one, 'lrm_rsc_op'));
  return {
    membership: membershipOf(state),
    maintenance: attributes.some(
      (one) => one.attributes.get('name') === 'maintenance' && isYes(one.attributes.get('value')),
    ),
    role: recordedRole(operations.map(readOperation)),
    ...(lacksAgent(operations.map(readOperation)) && { lacks_agent: true }),
    ...(awaitsFencing(state) && { awaits_fencing: true }),
  };
}

/** Reads a node_state element. Pure. */
export function awaitsFencing(state: Element): boolean {
  return isIn(state, 'in_ccm') === false && state.attributes.get('expected') === 'member';
}

/** An anonymous clone's instance may carry a number. */
function isInstance(id: string, resource: string): boolean {
  return id === resource || (id.startsWith(`${resource}:`) && /^\d+$/.test(id.slice(resource.length + 1)));
}

/** Since Pacemaker 2.1.7 (feature set 3.18), in_ccm and crmd are timestamps, with 0 for false. */
function isIn({ attributes }: Element, name: 'in_ccm' | 'crmd'): boolean | undefined {
  const value = attributes.get(name);
  if (value === undefined) return undefined;
  if (/^\d+$/.test(value)) return Number(value) > 0;
  return value === 'true' || value === 'online';
}

/** A node keeps its operation history (lrm) when it leaves. Only fencing or a manual confirmation erases it. */
function membershipOf(state: Element): Membership {
  const { attributes, children } = state;
  const [member, process] = [isIn(state, 'in_ccm'), isIn(state, 'crmd')];
  const [join, expected] = [attributes.get('join'), attributes.get('expected')];
  if (member === true && process === true && join === 'member') return 'online';
  const hasRecord = children.some(({ name }) => name === 'lrm');
  // A node that was removed from the cluster and then fenced has only join and expected.
  const isNew = member === undefined && process === undefined && !hasRecord;
  const isOut = isNew || (member === false && process === false);
  if (!isOut || join !== 'down' || expected !== 'down') return 'unclear';
  return hasRecord ? 'left' : 'unconfirmed';
}

/** Marks offline nodes as fenced if the fencing history confirms it. Pure. */
export function confirmFenced(
  view: ClusterView,
  fenced: ReadonlyMap<string, number>,
  past = fenced,
): ClusterView {
  const confirm = (name: string, node: NodeView): NodeView =>
    node.membership === 'unconfirmed' && fenced.has(name) ? { ...node, membership: 'fenced' } : node;
  return {
    ...view,
    nodes: new Map([...view.nodes].map(([name, node]) => [name, confirm(name, node)])),
    fencings: fenced,
    past_fencings: past,
  };
}

/**
 * Withdraws the confirmation for a node whose last fencing was before `since_ms`. The node has run since then, so the
 * record does not explain its missing history. A record without a time still counts. Pure.
 */
export function ignoreEarlierFencing(view: ClusterView, name: string, since_ms: number): ClusterView {
  const [node, at_ms = 0] = [view.nodes.get(name), view.fencings?.get(name)];
  if (node?.membership !== 'fenced' || at_ms === 0 || at_ms >= since_ms) return view;
  return { ...view, nodes: new Map([...view.nodes, [name, { ...node, membership: 'unconfirmed' }]]) };
}

/**
 * Marks further nodes as fenced if the fencing happened within `silence_ms`, that is, after the last message from their
 * engine. This covers nodes removed from the cluster and, with `had_guest`, nodes that rejoined but were not probed
 * yet. Pacemaker probes those only after the current transition, which may be waiting for this promotion. Pure.
 * @param now_ms Unix time; later records result from a clock step and are ignored
 * @param had_guest only the former peer's guest matters; a guest resumed there since would own the fencing constraint
 */
export function markRecentlyFenced(
  view: ClusterView,
  now_ms: number,
  silence_ms: number,
  had_guest: boolean,
): ClusterView {
  const isUnconfirmed = (name: string): boolean => {
    const node = view.nodes.get(name);
    return node === undefined || (had_guest && node.role === 'unknown' && view.constraint?.owner !== name);
  };
  const fenced = [...(view.past_fencings ?? [])].filter(
    ([name, at_ms]) => at_ms > now_ms - silence_ms && at_ms <= now_ms && isUnconfirmed(name),
  );
  const node: NodeView = { membership: 'fenced', maintenance: false, role: 'unknown' };
  return { ...view, nodes: new Map([...view.nodes, ...fenced.map(([name]) => [name, node] as const)]) };
}

interface Operation {
  readonly name: string;
  readonly recurring: boolean;
  /** This record remains until a cleanup, regardless of later operations. */
  readonly last_failure: boolean;
  readonly call: number;
  /** -1 means pending. */
  readonly status: number;
  readonly code: number;
}

function readOperation({ attributes }: Element): Operation {
  const number = (name: string) => Number.parseInt(attributes.get(name) ?? '', 10);
  return {
    name: attributes.get('operation') ?? '',
    recurring: number('interval') > 0,
    last_failure: attributes.get('id')?.endsWith('_last_failure_0') === true,
    call: number('call-id'),
    status: number('op-status'),
    code: number('rc-code'),
  };
}

const PENDING = -1;
const NOT_INSTALLED = 5;
const NOT_RUNNING = 7;
const RUNNING_PROMOTED = 8;
const DEGRADED_PROMOTED = 191;
/** asyncmon is the record of `crm_resource --fail`. */
const CHANGES_NOTHING: readonly string[] = ['notify', 'asyncmon'];

const isOfPromoted = ({ recurring, last_failure, code }: Operation) =>
  recurring && !last_failure && (code === RUNNING_PROMOTED || code === DEGRADED_PROMOTED);

/**
 * Pacemaker records a reload as a start, which replaces the record of the promote. Only the monitors of the Promoted role then show
 * that the guest runs. However, their records also remain when Pacemaker restarts a failed primary. Records that predate the start
 * are therefore ignored if one of those monitors failed, or if a later monitor has found the instance unpromoted.
 */
function roleAfterStart(operations: readonly Operation[], startCall: number): RecordedRole {
  const promoted = operations.filter(isOfPromoted);
  if (promoted.length === 0) return 'unpromoted';
  if (!promoted.every(({ call }) => call < startCall)) return 'promoted';
  const wasRestarted = operations.some(({ recurring, last_failure, call, status, code }) =>
    last_failure
      ? code !== DEGRADED_PROMOTED && promoted.some((monitor) => monitor.call === call)
      : recurring && status === 0 && code === 0 && call > startCall,
  );
  return wasRestarted ? 'unpromoted' : 'promoted';
}

function lacksAgent(operations: readonly Operation[]): boolean {
  return operations.length > 0 && operations.every(({ code }) => code === NOT_INSTALLED);
}

/** Derives the role from the last non-recurring operation. The role is unclear while one is pending, or if the last one failed. */
export function recordedRole(operations: readonly Operation[]): RecordedRole {
  const changes = operations.filter(({ name, recurring }) => !recurring && !CHANGES_NOTHING.includes(name));
  if (changes.length === 0) return 'unknown';
  if (changes.some(({ status, call }) => status === PENDING || Number.isNaN(call))) return 'unclear';
  const { name, call, status, code } = changes.reduce((last, one) => (one.call > last.call ? one : last));
  // A probe.
  if (name === 'monitor' && status === 0) {
    const found = new Map<number, RecordedRole>([
      [0, 'unpromoted'],
      [NOT_RUNNING, 'stopped'],
      [RUNNING_PROMOTED, 'promoted'],
    ]);
    return found.get(code) ?? 'unclear';
  }
  if (status !== 0 || code !== 0) return 'unclear';
  switch (name) {
    case 'stop':
      return 'stopped';
    case 'start':
      return roleAfterStart(operations, call);
    case 'demote':
      return 'unpromoted';
    case 'promote':
      return 'promoted';
    default:
      return 'unclear';
  }
}
