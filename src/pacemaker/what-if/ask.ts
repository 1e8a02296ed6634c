// Asks Pacemaker's scheduler where it would place the resources under some assumptions, and which of them matter.
//
// A question names its suspects. The search assumes all of them, and then drops each one that the result does not need.
// Questions that agree on the assumptions that they have in common share a run of the scheduler. The number of runs
// therefore grows with the suspects of one VM, and not with the number of VMs.
import { monotonic } from '../../common/clock.js';
import type { InstanceStatus } from '../cluster-status.js';
import { placementIn } from '../simulate.js';
import { formatCopy, type Assumption, type CibCopy } from './cib-copy.js';

/** The time that a command or an action gives the scheduler for all of its questions. */
export const ASK_MS = 20_000;

/** The instances after the next transition. */
export type Placement = readonly InstanceStatus[];

/** @throws AgentError if the scheduler fails or the deadline passes */
export type Scheduler = (assumptions: readonly Assumption[]) => Promise<Placement>;

export function schedulerOf(copy: CibCopy, deadline: number): Scheduler {
  return (assumptions) =>
    placementIn(formatCopy(copy, assumptions), Math.max(Math.ceil(deadline - monotonic()), 1));
}

export interface Question<Suspect extends Assumption> {
  /** Assumed in every run. */
  readonly given: readonly Assumption[];
  /** The keys of other questions' assumptions that would falsify the answer. */
  readonly conflicts: readonly string[];
  /** If either of two suspects is enough, the answer names the later one. */
  readonly suspects: readonly Suspect[];
  readonly holds: (placement: Placement) => boolean;
}

export interface Answer<Suspect> {
  /** The condition holds with these suspects, and needs each of them. Empty if it holds without any. */
  readonly causes: readonly Suspect[];
  /** The placement with the causes. */
  readonly placement: Placement;
}

type Search<Suspect> = Generator<readonly Suspect[], Answer<Suspect> | undefined, Placement>;

/** Yields the suspects to assume, and receives the resulting placement. Pure. */
function* search<Suspect extends Assumption>({ suspects, holds }: Question<Suspect>): Search<Suspect> {
  let answer: Answer<Suspect> = { causes: suspects, placement: yield suspects };
  if (!holds(answer.placement)) return undefined;
  for (const suspect of suspects) {
    const causes = answer.causes.filter((one) => one !== suspect);
    const placement = yield causes;
    if (holds(placement)) answer = { causes, placement };
  }
  return answer;
}

interface Trial<Suspect extends Assumption> {
  readonly question: Question<Suspect>;
  readonly steps: Search<Suspect>;
  readonly assumed: readonly Assumption[];
  /** The keys of the assumptions that the run must not have. */
  readonly excluded: ReadonlySet<string>;
  /** The number of runs that the search still needs. */
  readonly runs_left: number;
}

/** Searches that are ahead wait for the others, so that they reach a shared suspect together. Pure. */
function nextBatch<Suspect extends Assumption>(open: readonly Trial<Suspect>[]): Trial<Suspect>[] {
  const disturbs = (one: Trial<Suspect>, other: Trial<Suspect>): boolean =>
    one.assumed.some(({ key }) => other.excluded.has(key));
  const batch: Trial<Suspect>[] = [];
  for (const trial of open.toSorted((a, b) => b.runs_left - a.runs_left))
    if (!batch.some((other) => disturbs(trial, other) || disturbs(other, trial))) batch.push(trial);
  return batch;
}

/**
 * @returns the answers. A question has none if its condition does not hold with all suspects.
 * @throws AgentError if the scheduler fails
 */
export async function ask<Suspect extends Assumption>(
  scheduler: Scheduler,
  questions: readonly Question<Suspect>[],
): Promise<ReadonlyMap<Question<Suspect>, Answer<Suspect>>> {
  const answers = new Map<Question<Suspect>, Answer<Suspect>>();
  const advance = (
    { question, steps, runs_left }: Pick<Trial<Suspect>, 'question' | 'steps' | 'runs_left'>,
    placement: Placement,
  ): Trial<Suspect>[] => {
    const step = steps.next(placement);
    if (step.done === true) {
      if (step.value) answers.set(question, step.value);
      return [];
    }
    const dropped = question.suspects.filter((one) => !step.value.includes(one)).map(({ key }) => key);
    const excluded = new Set([...question.conflicts, ...dropped]);
    const assumed = [...question.given, ...step.value];
    return [{ question, steps, assumed, excluded, runs_left: runs_left - 1 }];
  };
  let open = questions.flatMap((question) =>
    advance({ question, steps: search(question), runs_left: question.suspects.length + 2 }, []),
  );
  while (open.length > 0) {
    const batch = nextBatch(open);
    const placement = await scheduler(batch.flatMap(({ assumed }) => assumed));
    open = open.flatMap((trial) => (batch.includes(trial) ? advance(trial, placement) : trial));
  }
  return answers;
}

export function runsOn(placement: Placement, resource: string, node: string): boolean {
  return placement.some((one) => one.resource === resource && one.node === node);
}

export function primaryIn(placement: Placement, resource: string): string | undefined {
  return placement.find((one) => one.resource === resource && one.role === 'Promoted')?.node;
}
