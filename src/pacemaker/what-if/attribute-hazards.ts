// Finds the settings by which a changing node attribute can take all nodes away from a guest.
//
// A rule combines its expressions only with "and" and "or". Its worst case therefore needs no values: each expression on a
// changing attribute is true if the rule lowers the score, and false if it raises the score. The scheduler then tells
// whether the guest still has a primary.
import { attributeName } from '../../common/node-attributes.js';
import { descendants, elementXml, type Element } from '../../common/xml.js';
import { namesOfNodes } from '../cib.js';
import type { Hazard } from '../hazards.js';
import { INFINITY, parseScore, readResourceSettings } from '../resource-settings.js';
import { idOf, primitives } from '../resources.js';
import { ask, primaryIn, type Question, type Scheduler } from './ask.js';
import {
  allManaged,
  entriesOf,
  nameOf,
  newValue,
  pairsNamed,
  withAttributes,
  withDependencies,
  type Assumption,
  type CibCopy,
  type Edit,
} from './cib-copy.js';
import {
  allowUnhealthyNodes,
  attributesIn,
  canLowerScore,
  healthStrategy,
  isChanging,
  isHealthAttribute,
  isOperatorsConstraint,
  isOptIn,
  operatorsLocations,
} from './node-rules.js';

interface WorstCase extends Assumption {
  readonly setting: string;
  readonly attributes: readonly string[];
  readonly next_step: string;
}

/** Stand-ins for a score attribute. Every node has the first with the lowest score, and no node has the second. */
const LOWEST = 'kemari-what-if-lowest';
const ABSENT = 'kemari-what-if-absent';

/** Whether `attributeHazards` can find anything. It spares most clusters the query of the whole CIB. Pure. */
export function dependsOnAttributes(configuration: Element): boolean {
  const locations = descendants(configuration, 'rsc_location').filter(isOperatorsConstraint);
  return healthStrategy(configuration) !== undefined || locations.flatMap(attributesIn).length > 0;
}

/** Gives every node a permanent attribute. */
function onAllNodes({ configuration }: CibCopy, name: string, value: string): Edit[] {
  return descendants(configuration, 'node').map((node, at) => {
    const id = `kemari-what-if-${at}-${name.replace('#', '')}`;
    const pair = `<nvpair id="${id}-value" name="${name}" value="${value}"/>`;
    return ['append', node, `<instance_attributes id="${id}">${pair}</instance_attributes>`];
  });
}

/** The ping agent counts hosts, so its attribute is never negative. */
function isPingAttribute({ configuration }: CibCopy, name: string): boolean {
  return primitives(configuration).some(
    ({ base, parameters }) =>
      base.attributes.get('type') === 'ping' && (parameters.get('name') ?? 'pingd') === name,
  );
}

function worstRule(copy: CibCopy, rule: Element, changing: readonly string[]): Element {
  const source = rule.attributes.get('score-attribute');
  const isScored = source !== undefined && changing.includes(source);
  const standIn = isScored && isPingAttribute(copy, source) ? ABSENT : LOWEST;
  const lowers = isScored || parseScore(rule.attributes.get('score')) < 0;
  const worst = (element: Element): Element => {
    const attribute = element.attributes.get('attribute') ?? '';
    if (!changing.includes(attribute)) return { ...element, children: element.children.map(worst) };
    // The rule must apply at the value that gives its score.
    if (attribute === source && element.attributes.get('operation') !== 'not_defined')
      return withAttributes(element, { attribute: standIn });
    const operation = lowers ? 'defined' : 'not_defined';
    const constant = new Map(Object.entries({ id: idOf(element), attribute: '#uname', operation }));
    return { ...element, attributes: constant };
  };
  return worst(isScored ? withAttributes(rule, { 'score-attribute': standIn }) : rule);
}

/** In an opt-in cluster, the constraint may be the only one that allows the resource. Its removal alone would end the guest. */
function locationRemedy(copy: CibCopy, location: Element, resource: Element, vm: string): string {
  const removal = `pcs constraint remove ${idOf(location)}`;
  const manual = 'see "Connectivity rules" in docs/networking.md';
  if (!isOptIn(copy.configuration)) return `remove it, and ${manual}: ${removal}`;
  const hasInstance = (node: string): boolean =>
    entriesOf(copy, node).some(
      (entry) => pairsNamed(entry, (name) => name === attributeName('score', vm)).length > 0,
    );
  const scores = namesOfNodes(copy.configuration)
    .filter(hasInstance)
    .map((node) => `${node}=0`);
  const allow = `pcs constraint location ${idOf(resource)} prefers ${scores.join(' ')}`;
  return `allow the nodes without a condition, and ${manual}: ${canLowerScore(location) ? `${allow}; ${removal}` : allow}`;
}

function worstLocation(copy: CibCopy, location: Element, next_step: string): WorstCase[] {
  const attributes = attributesIn(location).filter((name) => isChanging(copy, name));
  if (attributes.length === 0) return [];
  const id = idOf(location);
  const edits = location.children
    .filter(({ name }) => name === 'rule')
    .map((rule): Edit => ['replace', rule, elementXml(worstRule(copy, rule, attributes))]);
  return [{ key: id, edits, setting: `the constraint ${id}`, attributes, next_step }];
}

/** @param resources the VM and its dependencies, all of which an unhealthy node would stop */
function worstHealth(copy: CibCopy, resources: readonly Element[]): WorstCase[] {
  const strategy = healthStrategy(copy.configuration);
  if (strategy === undefined) return [];
  const pairs = [...descendants(copy.configuration, 'node'), copy.status].flatMap((place) =>
    pairsNamed(place, isHealthAttribute),
  );
  const names = pairs.length > 0 ? [...new Set(pairs.map(nameOf))] : ['#health'];
  const attributes = names.filter((name) => isChanging(copy, name));
  if (attributes.length === 0) return [];
  const edits = [
    ...pairs.filter((pair) => attributes.includes(nameOf(pair))).map((pair) => newValue(pair, 'red')),
    ...attributes.flatMap((name) => onAllNodes(copy, name, 'red')),
  ];
  const next_step = allowUnhealthyNodes(resources);
  return [{ key: 'node health', edits, setting: `node-health-strategy=${strategy}`, attributes, next_step }];
}

function questionOf(copy: CibCopy, resource: string): Question<WorstCase> | undefined {
  const [clone] = readResourceSettings(copy.configuration, resource)?.path ?? [];
  const resources = clone ? withDependencies(copy, clone) : [];
  const locations = new Map(
    resources.flatMap((one) => operatorsLocations(copy, one).map((location) => [location, one] as const)),
  );
  const suspects = [
    ...[...locations].flatMap(([location, one]) =>
      worstLocation(copy, location, locationRemedy(copy, location, one, resource)),
    ),
    ...worstHealth(copy, resources),
  ];
  if (!clone || suspects.length === 0) return undefined;
  return {
    given: [allManaged(copy), { key: 'lowest score', edits: onAllNodes(copy, LOWEST, String(-INFINITY)) }],
    conflicts: [],
    suspects,
    holds: (placement) => primaryIn(placement, resource) === undefined,
  };
}

/**
 * A VM that has no primary anyway gets no hazard. Of two settings that are each enough, only one is reported.
 * @returns the hazards by resource
 * @throws AgentError if the scheduler fails
 */
export async function attributeHazards(
  copy: CibCopy,
  scheduler: Scheduler,
  resources: readonly string[],
): Promise<ReadonlyMap<string, readonly Hazard[]>> {
  const questions = resources.map((resource) => [resource, questionOf(copy, resource)] as const);
  const answers = await ask(
    scheduler,
    questions.flatMap(([, question]) => question ?? []),
  );
  return new Map(
    questions.map(([resource, question]) => {
      const { causes = [], placement = [] } = (question && answers.get(question)) ?? {};
      const effect = placement.some((one) => one.resource === resource)
        ? 'pause the guest'
        : 'shut the guest down';
      const hazards = causes.map(({ setting, attributes, next_step }) => ({
        reason: `${setting} can ${effect} when the node attribute ${attributes.join(' or ')} changes on all nodes`,
        next_step,
      }));
      return [resource, hazards];
    }),
  );
}
