// Names the settings that keep a guest or its replica off each node. This runs Pacemaker's scheduler, so only a command that
// answers a user calls it, and no poll does.
import { monotonic } from '../common/clock.js';
import { messageOf } from '../common/error.js';
import { printable } from '../common/printable.js';
import { writeAll } from '../common/write-all.js';
import type { ClusterStatus } from '../pacemaker/cluster-status.js';
import { banOn, unavailability, type Obstacle } from '../pacemaker/obstacles.js';
import { cib } from '../pacemaker/tools.js';
import { ASK_MS, schedulerOf } from '../pacemaker/what-if/ask.js';
import { copyOf } from '../pacemaker/what-if/cib-copy.js';
import { exclusionsOf, type Exclusion, type Vacancy } from '../pacemaker/what-if/exclusions.js';
import type { Overview, Protection, VmOverview } from './overview.js';

type Subject = Pick<VmOverview, 'resource' | 'protection' | 'advice'>;

function activeNodes({ instances }: ClusterStatus, resource: string): string[] {
  return instances.filter((one) => one.resource === resource && !one.failed).map(({ node }) => node);
}

/** Pure. */
export function vacanciesOf({ resource, protection, advice }: Subject, cluster: ClusterStatus): Vacancy[] {
  const { state, reason, turned_off, nodes } = protection;
  if (!cluster.quorate || cluster.nodes.some(({ unclean }) => unclean)) return [];
  if ((state !== 'down' && state !== 'unprotected') || turned_off || advice === 'final') return [];
  const active = activeNodes(cluster, resource);
  const isBanned = (node: string): boolean => reason === banOn(cluster, resource, node, 'primary')?.[0];
  const unpromoted = active.filter((node) => state === 'down' || isBanned(node));
  const empty =
    active.length < 2 ? nodes.map(({ node }) => node).filter((node) => !active.includes(node)) : [];
  return [
    ...unpromoted.map((node): Vacancy => ({ resource, node, lacks: 'promotion' })),
    ...empty.map((node): Vacancy => ({ resource, node, lacks: 'instance' })),
  ];
}

function awayOf({ nodes }: ClusterStatus, node: string): Obstacle | undefined {
  return nodes.filter(({ name }) => name === node).map(unavailability)[0];
}

/** Returns undefined if the verdict already says as much. Pure. */
function explanationOf(
  vacancies: readonly Vacancy[],
  cluster: ClusterStatus,
  found: ReadonlyMap<Vacancy, readonly Exclusion[]>,
): Obstacle | undefined {
  if (vacancies.some((one) => found.get(one)?.length === 0)) return undefined;
  const has = (vacancy: Vacancy, kind: Exclusion['kind']): boolean =>
    found.get(vacancy)?.some((one) => one.kind === kind) ?? false;
  // A banned node may only vote, so its ban needs a remedy only if every node is banned.
  const isVoter = (one: Vacancy): boolean => one.lacks === 'instance' && has(one, 'ban');
  const hasOthers = vacancies.some((one) => one.lacks === 'instance' && !isVoter(one));
  const wanted = vacancies.filter((one) => !(hasOthers && isVoter(one)));
  const isStarted = vacancies.some(({ resource }) => activeNodes(cluster, resource).length > 0);
  const named = isStarted ? wanted : vacancies;
  const isDeserted = !isStarted && wanted.every(({ node }) => awayOf(cluster, node));
  if (!isDeserted && !wanted.some((one) => has(one, 'ban') || has(one, 'other'))) return undefined;
  const obstaclesAt = (one: Vacancy): readonly Obstacle[] => {
    const away = awayOf(cluster, one.node);
    return away ? [away] : (found.get(one) ?? []).map(({ obstacle }) => obstacle);
  };
  const join = (texts: readonly string[]): string => [...new Set(texts)].join('; ');
  return [
    join(named.flatMap(obstaclesAt).map(([reason]) => reason)),
    join(wanted.flatMap(obstaclesAt).map(([, next_step]) => next_step)),
  ];
}

/** A supervisor's advice can lose data, so it comes last. Pure. */
function explained({ protection, advice }: Subject, [reason, next_step]: Obstacle): Protection {
  if (advice !== 'boot') return { ...protection, reason, next_step };
  return {
    ...protection,
    reason: `${protection.reason ?? ''} (${reason})`,
    next_step: `${next_step}; otherwise: ${protection.next_step ?? ''}`,
  };
}

/** Replaces the reason and the next step of each VM that a setting excludes. Never throws. */
export async function explainAbsence<Vm extends Subject>(
  overview: Pick<Overview, 'cluster'> & { readonly vms: readonly Vm[] },
): Promise<Pick<Overview, 'cluster'> & { readonly vms: readonly Vm[] }> {
  const { cluster, vms } = overview;
  if (typeof cluster === 'string') return overview;
  const subjects = vms.map((vm) => ({ vm, vacancies: vacanciesOf(vm, cluster) }));
  const open = subjects.flatMap(({ vacancies }) => vacancies).filter(({ node }) => !awayOf(cluster, node));
  let found: ReadonlyMap<Vacancy, readonly Exclusion[]> = new Map();
  try {
    const copy = open.length > 0 ? copyOf(await cib()) : undefined;
    if (copy) found = await exclusionsOf(copy, schedulerOf(copy, monotonic() + ASK_MS), cluster, open);
  } catch (error) {
    writeAll(2, `warning: failed to ask Pacemaker's scheduler: ${printable(messageOf(error))}\n`);
  }
  const advised = subjects.map(({ vm, vacancies }) => {
    const explanation = vacancies.length > 0 ? explanationOf(vacancies, cluster, found) : undefined;
    return explanation ? { ...vm, protection: explained(vm, explanation) } : vm;
  });
  return { ...overview, vms: advised };
}
