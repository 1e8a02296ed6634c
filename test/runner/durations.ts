// The usual duration of each suite, as recorded in the repository.
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import * as v from 'valibot';
import { PROJECT } from '../lab/project.js';
import type { SuiteResult } from './results.js';
import type { Suite } from './suites.js';

export const DURATIONS_FILE = 'test/runner/durations.json';

const durations = v.record(v.string(), v.object({ duration_s: v.number(), commit: v.string() }));
/** The key is the name of the suite. A suite without a measurement has no entry. */
export type Durations = v.InferOutput<typeof durations>;

export function readDurations(): Durations {
  const file = join(PROJECT, DURATIONS_FILE);
  return existsSync(file) ? v.parse(durations, JSON.parse(readFileSync(file, 'utf8'))) : {};
}

/** Records the last passed run of each suite, on any tree. Returns the suites that have such a run. */
export function recordDurations(suites: readonly Suite[], results: readonly SuiteResult[]): string[] {
  const passes = results.filter(({ passed, failed }) => passed > 0 && failed === 0);
  const measured = suites.flatMap(({ name }) => passes.findLast(({ suite }) => suite === name) ?? []);
  const all = readDurations();
  for (const { suite, duration_s, commit } of measured) all[suite] = { duration_s, commit };
  const sorted = Object.fromEntries(Object.entries(all).sort(([a], [b]) => (a < b ? -1 : 1)));
  writeFileSync(join(PROJECT, DURATIONS_FILE), `${JSON.stringify(sorted, undefined, 2)}\n`);
  return measured.map(({ suite }) => suite);
}

/** The total duration of `suites`, in minutes. */
export function describeDuration(suites: readonly Suite[], recorded: Durations): string {
  const seconds = suites.flatMap(({ name }) => recorded[name]?.duration_s ?? []);
  if (seconds.length === 0) return 'not measured';
  const total = `${Math.ceil(seconds.reduce((sum, one) => sum + one) / 60)} min`;
  const missing = suites.length - seconds.length;
  return missing === 0 ? total : `${total}, plus ${missing} not measured`;
}
