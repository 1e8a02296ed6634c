// Asks the scheduler which settings keep a VM off a node, or keep its instance there from being promoted.
import { attributeName } from '../../common/node-attributes.js';
import type { ClusterStatus } from '../cluster-status.js';
import type { Obstacle } from '../obstacles.js';
import { readResourceSettings } from '../resource-settings.js';
import { ask, primaryIn, runsOn, type Question, type Scheduler } from './ask.js';
import { barriersAt, type Barrier, type Site } from './barriers.js';
import { entriesOf, newValue, pairsNamed, removal, type Assumption, type CibCopy } from './cib-copy.js';

/** A node that could run an instance of the VM, or whose instance could be the primary. */
export interface Vacancy {
  readonly resource: string;
  readonly node: string;
  readonly lacks: 'instance' | 'promotion';
}

export interface Exclusion {
  readonly kind: Barrier['kind'];
  readonly obstacle: Obstacle;
}

/** Otherwise the scheduler could give the missing instance to another node than the one in question. */
function withoutSpareNodes({ resource, clone }: Site): Assumption {
  const limits = pairsNamed(clone, (name) => name === 'clone-max').filter(
    ({ attributes }) => Number(attributes.get('value')) >= 2,
  );
  return { key: `clone-max of ${resource}`, edits: limits.map(removal) };
}

function withoutScore({ copy, resource }: Site, node: string): Assumption {
  const scores = entriesOf(copy, node).flatMap((entry) =>
    pairsNamed(entry, (name) => name === attributeName('score', resource)),
  );
  return { key: `score of ${resource} on ${node}`, edits: scores.map((pair) => newValue(pair, '-INFINITY')) };
}

function questionOf(site: Site, lacks: Vacancy['lacks']): Question<Barrier> {
  const { resource, node, cluster } = site;
  const suspects = barriersAt(site);
  if (lacks === 'instance')
    return {
      given: [withoutSpareNodes(site)],
      conflicts: [],
      suspects,
      holds: (placement) => runsOn(placement, resource, node),
    };
  return {
    given: cluster.nodes.filter(({ name }) => name !== node).map(({ name }) => withoutScore(site, name)),
    conflicts: [withoutScore(site, node).key],
    suspects,
    holds: (placement) => primaryIn(placement, resource) === node,
  };
}

/**
 * @returns the exclusions of each vacancy. The list is empty if Pacemaker is about to fill the vacancy. It is missing if no
 * known setting explains it.
 * @throws AgentError if the scheduler fails
 */
export async function exclusionsOf(
  copy: CibCopy,
  scheduler: Scheduler,
  cluster: ClusterStatus,
  vacancies: readonly Vacancy[],
): Promise<ReadonlyMap<Vacancy, readonly Exclusion[]>> {
  const all = vacancies.flatMap((vacancy) => {
    const { resource, node, lacks } = vacancy;
    const [clone] = readResourceSettings(copy.configuration, resource)?.path ?? [];
    return clone ? [{ vacancy, question: questionOf({ copy, cluster, resource, clone, node }, lacks) }] : [];
  });
  const suspected = all.filter(({ question }) => question.suspects.length > 0);
  const asked = all.filter(({ vacancy }) =>
    suspected.some((one) => one.vacancy.resource === vacancy.resource),
  );
  const answers = await ask(
    scheduler,
    asked.map(({ question }) => question),
  );
  const found = new Map<Vacancy, Exclusion[]>();
  for (const { vacancy, question } of asked) {
    const answer = answers.get(question);
    const exclusions = answer?.causes.map(({ kind, describe }) => ({
      kind,
      obstacle: describe(answer.placement),
    }));
    if (exclusions) found.set(vacancy, exclusions);
  }
  return found;
}
