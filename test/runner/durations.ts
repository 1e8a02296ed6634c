// The usual duration and the last pass of each suite, as recorded in the repository.
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import * as v from 'valibot';
import { PROJECT } from '../lab/project.js';
import type { Work } from './plan.js';
import { wallSeconds, type StageResult } from './results.js';

export const DURATIONS_FILE = 'test/runner/durations.json';

const durations = v.record(
  v.string(),
  v.object({
    /** The time that the suite takes if its jobs run one after the other. */
    duration_s: v.number(),
    commit: v.string(),
    /** The end of that run, in ISO 8601 format. */
    time: v.pipe(v.string(), v.isoTimestamp()),
    /** The durations of its one-core stages. */
    stages_s: v.optional(v.record(v.string(), v.number())),
  }),
);
/** The key is the name of the suite. A suite without a measurement has no entry. */
export type Durations = v.InferOutput<typeof durations>;

export function readDurations(): Durations {
  const file = join(PROJECT, DURATIONS_FILE);
  return existsSync(file) ? v.parse(durations, JSON.parse(readFileSync(file, 'utf8'))) : {};
}

/** Uses the last run without a failure of each stage, on any tree. Undefined unless every stage has one, and a test passed. */
function measure({ stages }: Work, results: readonly StageResult[]): Durations[string] | undefined {
  const runs = stages.flatMap(
    ({ name }) => results.findLast(({ stage, failed }) => stage === name && failed === 0) ?? [],
  );
  const last = runs.findLast(({ passed }) => passed > 0);
  if (runs.length < stages.length || last === undefined) return undefined;
  const one_core = runs.filter((_, index) => stages[index]?.is_one_core === true);
  const others_s = wallSeconds(runs.filter((run) => !one_core.includes(run)));
  const stages_s = Object.fromEntries(one_core.map(({ stage, duration_s }) => [stage, duration_s]));
  return {
    duration_s: one_core.reduce((sum, { duration_s }) => sum + duration_s, others_s),
    commit: last.commit,
    // A suite has passed only as recently as its oldest stage.
    time: runs.map(({ time }) => time).reduce((a, b) => (a < b ? a : b)),
    ...(one_core.length > 0 && { stages_s }),
  };
}

/** Adds the passes of this checkout to `recorded`. The later pass of a suite counts. */
export function withResults(
  recorded: Durations,
  works: readonly Work[],
  results: readonly StageResult[],
): Durations {
  const measured = works.flatMap((work) => {
    const entry = measure(work, results);
    const is_latest = entry !== undefined && entry.time >= (recorded[work.suite.name]?.time ?? '');
    return is_latest ? [[work.suite.name, entry] as const] : [];
  });
  return { ...recorded, ...Object.fromEntries(measured) };
}

/** Records the duration of each suite that has passed. Returns the names of these suites. */
export function recordDurations(works: readonly Work[], results: readonly StageResult[]): string[] {
  const recorded = readDurations();
  const all = withResults(recorded, works, results);
  const sorted = Object.fromEntries(Object.entries(all).sort(([a], [b]) => (a < b ? -1 : 1)));
  writeFileSync(join(PROJECT, DURATIONS_FILE), `${JSON.stringify(sorted, undefined, 2)}\n`);
  return Object.keys(sorted).filter((name) => all[name] !== recorded[name]);
}
