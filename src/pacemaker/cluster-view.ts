import { descendants, type Element } from '../common/xml.js';
import { parseClaim, type Claim } from './claim.js';
import { isNo, isUnfenced, isYes } from './cib.js';
import { unfitFencing } from './unfit-fencing.js';

/** Where a node stands, from its node_state. */
export type Membership =
  | 'online'
  /** Nothing runs there, whatever ran before: the fencer remembers it. */
  | 'fenced'
  /**
   * Nothing is on record of it. Either it was fenced, or the CIB has lost its status section: a DC that has begun without one takes
   * whoever it does not see for one that has left in order, and has another node promoted without any fencing.
   */
  | 'forgotten'
  /** Its Pacemaker has ended in order, and has stopped what it managed. */
  | 'left'
  /** Everything between: proves nothing. */
  | 'unclear';

/** What the operations on the resource that are recorded of a node say that it is there. */
export type RecordedRole =
  | 'stopped'
  | 'unpromoted'
  | 'promoted'
  /** None are recorded. */
  | 'unknown'
  /** They contradict each other, are under way, or have failed. */
  | 'unclear';

export interface NodeView {
  readonly membership: Membership;
  /** Nobody stops the resources of such a node when it leaves. */
  readonly maintenance: boolean;
  readonly role: RecordedRole;
}

/** What the CIB says about one resource, as the DC has it. */
export interface ClusterView {
  /** The partition of the DC, as it sees itself. */
  readonly quorate: boolean;
  readonly dc: string | undefined;
  readonly fencing: boolean;
  /** The agent of a fencing device that leaves running what it fences. */
  readonly unfit_fencing: string | undefined;
  /** Pacemaker starts and stops the resource. */
  readonly managed: boolean;
  /** What a constraint on the Promoted role has to name; undefined: the resource is not in the CIB. */
  readonly target: string | undefined;
  /** null: a constraint of that name which cannot be read. */
  readonly claim: Claim | null | undefined;
  readonly nodes: ReadonlyMap<string, NodeView>;
  /** When the fencer has fenced whom last, ms since 1970; left out: it was not asked. */
  readonly fencings?: ReadonlyMap<string, number>;
}

/** Reads the CIB, of Pacemaker 2.1 and 3.0. Pure. */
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
    unfit_fencing: unfitFencing(cib),
    managed: places.every((place) => place === undefined || isManaged(place)),
    target: (clone ?? primitive)?.attributes.get('id'),
    claim: constraints ? parseClaim(resource, constraints) : undefined,
    nodes: new Map(
      descendants(cib, 'node_state').flatMap((state) => {
        const name = state.attributes.get('uname');
        if (name === undefined) return [];
        const view = viewNode(cib, state, name, resource);
        // A stop may be followed by a start that nobody has recorded yet; not where nothing is started any more.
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

/** Whether an operation is recorded from its beginning on, as it is if nobody has turned that off. */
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
  };
}

/** An anonymous clone's instance may carry a number. */
function isInstance(id: string, resource: string): boolean {
  return id === resource || (id.startsWith(`${resource}:`) && /^\d+$/.test(id.slice(resource.length + 1)));
}

/**
 * Since Pacemaker 2.1.7 (feature set 3.18) in_ccm and crmd are the times since when it is so, and 0 if it is not. Of a node
 * that leaves, the operations stay on record (lrm); only fencing, also that by the word of a person, takes them away.
 */
function membershipOf({ attributes, children }: Element): Membership {
  const isIn = (name: string): boolean | undefined => {
    const value = attributes.get(name);
    if (value === undefined) return undefined;
    if (/^\d+$/.test(value)) return Number(value) > 0;
    return value === 'true' || value === 'online';
  };
  const [member, process] = [isIn('in_ccm'), isIn('crmd')];
  const [join, expected] = [attributes.get('join'), attributes.get('expected')];
  if (member === true && process === true && join === 'member') return 'online';
  const hasRecord = children.some(({ name }) => name === 'lrm');
  // Nothing else is written of a node that was fenced after somebody had taken it out of the cluster.
  const isNew = member === undefined && process === undefined && !hasRecord;
  const isOut = isNew || (member === false && process === false);
  if (!isOut || join !== 'down' || expected !== 'down') return 'unclear';
  return hasRecord ? 'left' : 'forgotten';
}

/** The same when it is known which nodes the fencer remembers to have fenced, and when. Pure. */
export function confirmFenced(view: ClusterView, fenced: ReadonlyMap<string, number>): ClusterView {
  const confirm = (name: string, node: NodeView): NodeView =>
    node.membership === 'forgotten' && fenced.has(name) ? { ...node, membership: 'fenced' } : node;
  return {
    ...view,
    nodes: new Map([...view.nodes].map(([name, node]) => [name, confirm(name, node)])),
    fencings: fenced,
  };
}

/**
 * The same with two more kinds of nodes that count as fenced, if they were within the last `silence_ms`, in which nothing was heard of
 * the engine there: those that somebody has taken out of the cluster since, and, if `had_guest`, those that are back, and of which
 * nothing is recorded yet. Pacemaker looks what runs on these when all that is under way is over, which may be the very promotion that
 * asks. Pure.
 * @param now_ms since 1970; what is later was written by a clock that has been set since
 * @param had_guest what was on the other end of the link is all that is asked about; a guest that went on there since has a claim
 */
export function recallFenced(
  view: ClusterView,
  now_ms: number,
  silence_ms: number,
  had_guest: boolean,
): ClusterView {
  const isForgotten = (name: string): boolean => {
    const node = view.nodes.get(name);
    return node === undefined || (had_guest && node.role === 'unknown' && view.claim?.owner !== name);
  };
  const fenced = [...(view.fencings ?? [])].filter(
    ([name, at_ms]) => at_ms > now_ms - silence_ms && at_ms <= now_ms && isForgotten(name),
  );
  const node: NodeView = { membership: 'fenced', maintenance: false, role: 'unknown' };
  return { ...view, nodes: new Map([...view.nodes, ...fenced.map(([name]) => [name, node] as const)]) };
}

interface Operation {
  readonly name: string;
  readonly recurring: boolean;
  /** It stays on record until somebody cleans up, whatever has happened since. */
  readonly last_failure: boolean;
  readonly call: number;
  /** -1: under way. */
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

const UNDER_WAY = -1;
const NOT_RUNNING = 7;
const RUNNING_PROMOTED = 8;
const DEGRADED_PROMOTED = 191;
/** asyncmon: somebody has called the resource failed (crm_resource --fail). */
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

/** Derives the role from the last non-recurring operation. The role is unclear while one is pending, or if the last one failed. */
export function recordedRole(operations: readonly Operation[]): RecordedRole {
  const changes = operations.filter(({ name, recurring }) => !recurring && !CHANGES_NOTHING.includes(name));
  if (changes.length === 0) return 'unknown';
  if (changes.some(({ status, call }) => status === UNDER_WAY || Number.isNaN(call))) return 'unclear';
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
