// Finds out whether the nodes have room for a higher utilization of a VM.
import { descendants, type Element } from '../../common/xml.js';
import { isYes, namesOfNodes } from '../cib.js';
import type { InstanceStatus } from '../cluster-status.js';
import { INFINITY, parseScore } from '../resource-settings.js';
import { pairsOf, primitives, vmResources } from '../resources.js';
import type { Utilization } from '../utilization.js';
import { primaryIn, runsOn, type Placement, type Scheduler } from './ask.js';
import {
  allManaged,
  cleanup,
  entriesOf,
  failCounts,
  propertyOf,
  type Assumption,
  type CibCopy,
} from './cib-copy.js';

export interface Overflow {
  /** The nodes on which Pacemaker would stop a resource. */
  readonly nodes: readonly string[];
  /** The consequence and the remedy. */
  readonly message: string;
}

/** @param cib any element that contains the cluster properties. Pure. */
export function placesByUtilization(cib: Element): boolean {
  return (propertyOf(cib, 'placement-strategy') ?? 'default') !== 'default';
}

export function formatUtilization(values: Utilization): string {
  return values.map(([name, value]) => `${name}=${value}`).join(' ');
}

/** The utilization of each primitive, which overrides that of its template. */
function demandsOf({ configuration }: CibCopy): Map<string, ReadonlyMap<string, string>> {
  return new Map(
    primitives(configuration).map(({ id, base, primitive }) => [
      id,
      new Map([base, primitive].flatMap((one) => [...pairsOf(one, 'utilization')])),
    ]),
  );
}

/** The wanted values that are above those in the CIB. Pure. */
export function raisedValues(copy: CibCopy, resource: string, wanted: Utilization): Utilization {
  const present = demandsOf(copy).get(resource);
  return present ? wanted.filter(([name, value]) => Number(value) > (Number(present.get(name)) || 0)) : [];
}

/** The capacities that a node would need for its part of a placement, where they are above those that it has. Pure. */
export function neededCapacity(
  copy: CibCopy,
  placement: Placement,
  node: string,
  demands: ReadonlyMap<string, ReadonlyMap<string, string>> = demandsOf(copy),
): Utilization {
  const sums = new Map<string, number>();
  for (const { resource } of placement.filter((one) => one.node === node))
    for (const [name, value] of demands.get(resource) ?? [])
      sums.set(name, (sums.get(name) ?? 0) + (Number(value) || 0));
  const capacity = new Map(entriesOf(copy, node).flatMap((entry) => [...pairsOf(entry, 'utilization')]));
  return [...sums]
    .filter(([name, sum]) => sum > (Number(capacity.get(name)) || 0))
    .map(([name, sum]) => [name, String(sum)]);
}

/** Kemari repeats a failed start, so the VM still needs room on those nodes. */
function repeatedStarts(copy: CibCopy, resource: string): Assumption[] {
  const isFailedStart = ({ attributes }: Element): boolean =>
    parseScore(attributes.get('value')) === INFINITY;
  return namesOfNodes(copy.configuration)
    .filter((node) => failCounts(copy, resource, node).some(isFailedStart))
    .map((node) => cleanup(copy, resource, node));
}

/** The guests of other agents that a move would reboot. */
function rebootingGuests({ configuration }: CibCopy): string[] {
  const migrates = (one: Element): boolean => isYes(pairsOf(one, 'meta_attributes').get('allow-migrate'));
  return primitives(configuration)
    .filter(({ base }) => ['VirtualDomain', 'Xen'].includes(base.attributes.get('type') ?? ''))
    .filter(
      ({ base, primitive }) =>
        ![base, primitive, ...descendants(configuration, 'rsc_defaults')].some(migrates),
    )
    .map(({ id }) => id);
}

/** Another VM must keep each instance, and this VM its primary. Anything else may move. Pure. */
function displaced(
  before: Placement,
  after: Placement,
  own: string,
  vms: readonly string[],
): InstanceStatus[] {
  const count = (placement: Placement, resource: string): number =>
    placement.filter((one) => one.resource === resource).length;
  return before.filter(({ resource, node }) => {
    const mustStay = resource === own ? node === primaryIn(before, own) : vms.includes(resource);
    return !runsOn(after, resource, node) && (mustStay || count(after, resource) < count(before, resource));
  });
}

/**
 * @param raised see `raisedValues`
 * @returns undefined if Pacemaker would stop nothing for these values
 * @throws AgentError if the scheduler fails
 */
export async function overflowOf(
  copy: CibCopy,
  scheduler: Scheduler,
  resource: string,
  raised: Utilization,
): Promise<Overflow | undefined> {
  const vms = vmResources(copy.configuration);
  const { primitive } = vms.find(({ id }) => id === resource) ?? {};
  if (!primitive || raised.length === 0) return undefined;
  const pairs = raised.map(
    ([name, value]) => `<nvpair id="kemari-what-if-${name}" name="${name}" value="${value}"/>`,
  );
  const set = `<utilization id="kemari-what-if" score="INFINITY">${pairs.join('')}</utilization>`;
  const given = [allManaged(copy), ...repeatedStarts(copy, resource)];
  const before = await scheduler(given);
  const after = await scheduler([...given, { key: 'utilization', edits: [['append', primitive, set]] }]);
  const stopped = displaced(before, after, resource, [...vms.map(({ id }) => id), ...rebootingGuests(copy)]);
  if (stopped.length === 0) return undefined;

  const demands = demandsOf(copy);
  demands.set(resource, new Map([...(demands.get(resource) ?? []), ...raised]));
  const nodes = [...new Set(stopped.map(({ node }) => node))].sort();
  const others = [...new Set(stopped.map((one) => one.resource))].filter((one) => one !== resource);
  const effect = others.length > 0 ? `would stop ${others.join(', ')}` : 'exceeds the free capacity';
  const commands = nodes.map(
    (node) =>
      `pcs node utilization ${node} ${formatUtilization(neededCapacity(copy, before, node, demands))}`,
  );
  return {
    nodes,
    message: `${formatUtilization(raised)} of ${resource} ${effect} on ${nodes.join(', ')}: make the guest smaller, or if the hosts have room, run: ${commands.join('; ')}`,
  };
}
