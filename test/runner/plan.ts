// Groups the stages of a long run into jobs, and gives each job its recorded duration.
import type { Durations } from './durations.js';
import { expectedSeconds, type Job } from './jobs.js';
import { suiteNeeds } from './needs.js';
import type { SuiteStage } from './stages.js';
import type { Suite } from './suites.js';

/** A suite with all its stages, or with those that still have to run. */
export interface Work {
  readonly suite: Suite;
  readonly stages: readonly SuiteStage[];
}

export type SuiteJob = Job & Work;

/** The runner uses at most two cores, as the tests do. */
export const CORES_MAX = 2;

function jobOf(work: Work, name: string, is_one_core: boolean, duration_s: number): SuiteJob {
  const writes_packages = work.stages.some((stage) => stage.writes_packages === true);
  const { memory_mib } = suiteNeeds([work.suite]);
  return { ...work, name, is_one_core, duration_s, writes_packages, memory_mib };
}

/** Each one-core stage is a job. The other stages of the suite form one more job. */
export function jobsOf({ suite, stages }: Work, recorded: Durations): SuiteJob[] {
  const { duration_s = suite.script?.limit_s ?? 0, stages_s = {} } = recorded[suite.name] ?? {};
  const others = stages.filter(({ is_one_core }) => is_one_core !== true);
  const jobs = stages
    .filter(({ is_one_core }) => is_one_core === true)
    .map((stage) => jobOf({ suite, stages: [stage] }, stage.name, true, stages_s[stage.name] ?? duration_s));
  if (others.length === 0) return jobs;
  const others_s = jobs.reduce((rest, { name }) => rest - (stages_s[name] ?? 0), duration_s);
  return [jobOf({ suite, stages: others }, suite.name, false, others_s), ...jobs];
}

/**
 * A suite without durations of its stages counts as one job. That job needs both cores if the suite has several Vitest
 * stages, because Vitest ran two files at once when the duration was recorded.
 */
function timedJobsOf(work: Work, recorded: Durations): Job[] {
  const { suite, stages } = work;
  const entry = recorded[suite.name];
  const jobs = jobsOf(work, recorded);
  const isTimed = ({ name, is_one_core }: Job): boolean => !is_one_core || name in (entry?.stages_s ?? {});
  if (entry === undefined || jobs.every(isTimed)) return jobs;
  const is_one_core =
    jobs.every((job) => job.is_one_core) && stages.filter(({ scope }) => scope === 'all').length <= 1;
  return [jobOf(work, suite.name, is_one_core, entry.duration_s)];
}

export interface WallTime {
  /** The expected wall time on two cores. */
  readonly minutes: number;
  /** The number of suites that `minutes` leaves out, because their duration is unknown. */
  readonly unmeasured: number;
}

/** A suite with a time limit counts with that limit until it is measured. */
export function wallTimeOf(works: readonly Work[], recorded: Durations): WallTime {
  const jobs = works.flatMap((work) => timedJobsOf(work, recorded));
  const total_s = expectedSeconds(jobs, { cores: CORES_MAX, memory_mib: Infinity });
  const missing = works.filter(
    ({ suite }) => !(suite.name in recorded) && suite.script?.limit_s === undefined,
  );
  return { minutes: Math.ceil(total_s / 60), unmeasured: missing.length };
}

export function describeWallTime(works: readonly Work[], recorded: Durations): string {
  const { minutes, unmeasured } = wallTimeOf(works, recorded);
  if (unmeasured === works.length) return 'not measured';
  return unmeasured === 0 ? `${minutes} min` : `${minutes} min, plus ${unmeasured} not measured`;
}
