// Lists the settings that may keep a VM off a node. Each is an assumption that lifts the setting, with the words for it.
// The scheduler decides which of them do. Pure.
import { descendants, escapeAttribute, type Element } from '../../common/xml.js';
import { isNo, isYes } from '../cib.js';
import { failuresOf, type ClusterStatus } from '../cluster-status.js';
import { banObstacle, failureObstacle, type Obstacle } from '../obstacles.js';
import { INFINITY, parseScore, readResourceSettings } from '../resource-settings.js';
import { idOf, pairsOf } from '../resources.js';
import type { Placement } from './ask.js';
import { formatUtilization, neededCapacity, placesByUtilization } from './capacity.js';
import {
  cleanup,
  dependenciesOf,
  entriesOf,
  failCounts,
  nameOf,
  newValue,
  pairsNamed,
  removal,
  withDependencies,
  type Assumption,
  type CibCopy,
} from './cib-copy.js';
import {
  allowUnhealthyNodes,
  attributesIn,
  canLowerScore,
  describeAttribute,
  healthStrategy,
  isChanging,
  isHealthAttribute,
  isOptIn,
  operatorsLocations,
} from './node-rules.js';

export interface Barrier extends Assumption {
  /** `ban`: only an administrator changes it. `failure`: a failed action of the VM that no threshold explains. */
  readonly kind: 'ban' | 'failure' | 'other';
  /** @param placement the placement without the barrier */
  readonly describe: (placement: Placement) => Obstacle;
}

/** A VM, and a node that lacks its instance or does not promote it. */
export interface Site {
  readonly copy: CibCopy;
  readonly cluster: ClusterStatus;
  readonly resource: string;
  readonly clone: Element;
  readonly node: string;
}

/** Options that can keep a resource from running, and a value that does not. */
type Options = Readonly<Record<string, readonly [blocks: (value: string) => boolean, harmless: string]>>;

const PROPERTIES: Options = { 'maintenance-mode': [isYes, 'false'], 'stop-all-resources': [isYes, 'false'] };

const META_ATTRIBUTES: Options = {
  'target-role': [(role) => /^(?:stopped|unpromoted|slave)$/i.test(role), 'Started'],
  'is-managed': [isNo, 'true'],
  maintenance: [isYes, 'false'],
  'clone-max': [(count) => Number(count) < 2, '2'],
  'promoted-max': [(count) => Number(count) < 1, '1'],
};

/** @param command sets an option of the owner */
function optionBarriers(
  sets: readonly Element[],
  options: Options,
  owner: string,
  command: string,
): Barrier[] {
  return sets
    .flatMap((set) => pairsNamed(set, (name) => Object.hasOwn(options, name)))
    .flatMap((pair) => {
      const name = nameOf(pair);
      const value = pair.attributes.get('value') ?? '';
      const [blocks, harmless = ''] = options[name] ?? [];
      if (!blocks?.(value)) return [];
      const obstacle: Obstacle = [`${owner} has ${name}=${value}`, `${command} ${name}=${harmless}`];
      return { key: idOf(pair), edits: [newValue(pair, harmless)], kind: 'other', describe: () => obstacle };
    });
}

function metaBarriers(resource: Element): Barrier[] {
  return [resource, ...descendants(resource, 'group'), ...descendants(resource, 'primitive')].flatMap(
    (one) => {
      const sets = one.children.filter(({ name }) => name === 'meta_attributes');
      return optionBarriers(sets, META_ATTRIBUTES, idOf(one), `pcs resource meta ${idOf(one)}`);
    },
  );
}

function clusterBarriers({ configuration }: CibCopy): Barrier[] {
  const defaults = descendants(configuration, 'rsc_defaults');
  return [
    ...optionBarriers(
      descendants(configuration, 'crm_config'),
      PROPERTIES,
      'the cluster',
      'pcs property set',
    ),
    ...optionBarriers(defaults, META_ATTRIBUTES, 'each resource by default', 'pcs resource defaults update'),
  ];
}

/** The name by which the operator knows a top-level resource. */
function labelOf({ resource, clone }: Site, one: Element): string {
  return one === clone ? resource : `${idOf(one)}, which ${resource} needs,`;
}

function describeAttributes({ copy, node }: Site, names: readonly string[]): string {
  return names.map((name) => describeAttribute(copy, name, node)).join(' and ');
}

function locationBarriers(site: Site, resource: Element): Barrier[] {
  const { copy, node } = site;
  return operatorsLocations(copy, resource)
    .filter((location) => canLowerScore(location) && (location.attributes.get('node') ?? node) === node)
    .map((location) => {
      const names = attributesIn(location);
      const changing = names.filter((name) => isChanging(copy, name));
      const [ban, remedy] = banObstacle(idOf(location), labelOf(site, resource), node);
      const obstacle: Obstacle = [
        names.length > 0 ? `${ban}, where ${describeAttributes(site, names)}` : ban,
        changing.length > 0 ? `repair what ${changing.join(' or ')} reports, or run: ${remedy}` : remedy,
      ];
      const kind = changing.length === 0 && resource === site.clone ? 'ban' : 'other';
      return { key: idOf(location), edits: [removal(location)], kind, describe: () => obstacle };
    });
}

function optInBarriers(site: Site, resource: Element): Barrier[] {
  const { copy, node } = site;
  const [constraints] = descendants(copy.configuration, 'constraints');
  if (!constraints || !isOptIn(copy.configuration)) return [];
  const id = idOf(resource);
  const key = `kemari-what-if-${id}-on-${site.cluster.nodes.findIndex(({ name }) => name === node)}`;
  const location = `<rsc_location id="${key}" rsc="${id}" node="${escapeAttribute(node)}" score="0"/>`;
  const names = [...new Set(operatorsLocations(copy, resource).flatMap(attributesIn))];
  const where = names.length > 0 ? `, where ${describeAttributes(site, names)}` : '';
  const obstacle: Obstacle = [
    `the cluster has symmetric-cluster=false, and no constraint allows ${labelOf(site, resource)} on ${node}${where}`,
    `pcs constraint location ${id} prefers ${node}=0`,
  ];
  const kind = names.length > 0 ? 'other' : 'ban';
  return [{ key, edits: [['append', constraints, location]], kind, describe: () => obstacle }];
}

function failureBarriers({ copy, cluster, resource: vm, node }: Site, resource: Element): Barrier[] {
  const members = resource.name === 'primitive' ? [resource] : descendants(resource, 'primitive');
  return members.flatMap((primitive) => {
    const id = idOf(primitive);
    const counts = failCounts(copy, id, node).map(({ attributes }) => parseScore(attributes.get('value')));
    const failure = failuresOf(cluster, id).findLast((one) => one.node === node);
    const count = counts.reduce((sum, one) => sum + one, 0);
    if (count === 0 && !failure) return [];
    const threshold = parseScore(
      readResourceSettings(copy.configuration, id)?.meta('migration-threshold') ??
        [primitive, resource, ...descendants(copy.configuration, 'rsc_defaults')]
          .map((one) => pairsOf(one, 'meta_attributes').get('migration-threshold'))
          .find((value) => value !== undefined),
    );
    // A failed start sets the count to INFINITY, whatever the threshold is.
    const isReached = threshold > 0 && count >= threshold && count < INFINITY;
    const reached = `${id} has reached migration-threshold=${threshold} on ${node}`;
    const summary = failure?.summary ?? `${id} has failed on ${node}`;
    const obstacle = failureObstacle(isReached ? `${reached} (${summary})` : summary, id);
    const kind = id === vm && failure && !isReached ? 'failure' : 'other';
    return { ...cleanup(copy, id, node), kind, describe: () => obstacle };
  });
}

function dependencyBarriers(site: Site, resource: Element): Barrier[] {
  const constraints = descendants(site.copy.configuration, 'constraints').flatMap(({ children }) => children);
  return dependenciesOf(site.copy.configuration, resource).map(({ id, other }) => ({
    key: id,
    edits: constraints.filter((one) => idOf(one) === id).map(removal),
    kind: 'other',
    describe: () => [
      `the constraint ${id} with ${idOf(other)} keeps ${labelOf(site, resource)} off ${site.node}`,
      `check where ${idOf(other)} runs, or if ${site.resource} does not depend on it, run: pcs constraint remove ${id}`,
    ],
  }));
}

function healthBarriers(site: Site, resources: readonly Element[]): Barrier[] {
  const { copy, resource, node } = site;
  const strategy = healthStrategy(copy.configuration);
  if (strategy === undefined) return [];
  const pairs = entriesOf(copy, node)
    .flatMap((entry) => pairsNamed(entry, isHealthAttribute))
    .filter(({ attributes }) => attributes.get('value') !== 'green');
  if (pairs.length === 0) return [];
  const names = [...new Set(pairs.map(nameOf))];
  const obstacle: Obstacle = [
    `node-health-strategy=${strategy} keeps ${resource} off ${node}, where ${describeAttributes(site, names)}`,
    `repair what ${names.join(' or ')} reports, or run: ${allowUnhealthyNodes(resources)}`,
  ];
  return [{ key: `health of ${node}`, edits: pairs.map(removal), kind: 'other', describe: () => obstacle }];
}

function capacityBarriers({ copy, resource, node }: Site): Barrier[] {
  if (!placesByUtilization(copy.configuration)) return [];
  const pairs = pairsNamed(copy.configuration, (name) => name === 'placement-strategy');
  const describe = (placement: Placement): Obstacle => {
    const needed = formatUtilization(neededCapacity(copy, placement, node));
    if (needed === '')
      return [
        `the placement-strategy keeps ${resource} off ${node}`,
        'compare the capacities: pcs node utilization',
      ];
    return [
      `${node} lacks the capacity for ${resource}: its resources would need ${needed}`,
      `stop another resource on ${node}, or if the host has room, run: pcs node utilization ${node} ${needed}`,
    ];
  };
  return [{ key: 'placement strategy', edits: pairs.map(removal), kind: 'other', describe }];
}

/** Orders and colocations come first, so that the answer names the reason why the other resource does not run. */
export function barriersAt(site: Site): Barrier[] {
  const resources = withDependencies(site.copy, site.clone);
  const barriers = [
    ...resources.flatMap((one) => dependencyBarriers(site, one)),
    ...capacityBarriers(site),
    ...resources.flatMap((one) => [
      ...locationBarriers(site, one),
      ...optInBarriers(site, one),
      ...metaBarriers(one),
      ...failureBarriers(site, one),
    ]),
    ...healthBarriers(site, resources),
    ...clusterBarriers(site.copy),
  ];
  return barriers.filter(({ key }, at) => barriers.findIndex((one) => one.key === key) === at);
}
