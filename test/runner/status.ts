// Decides which long suites have passed on a tree, and formats the table of `npm run test:long -- --status`.
import type { Work } from './plan.js';
import { wallSeconds, type StageResult } from './results.js';
import type { SuiteStage } from './stages.js';
import type { Suite } from './suites.js';
import { digestFor, type Tree } from './tree.js';

export interface SuiteStatus {
  readonly suite: Suite;
  /**
   * `incomplete`: only some stages have run on this tree. `outdated`: the suite has run only on other trees.
   * `all skipped`: it ran no test.
   */
  readonly state:
    'passed' | 'passed with skips' | 'all skipped' | 'failed' | 'incomplete' | 'outdated' | 'not run';
  /** The last result of each stage on this tree. For an outdated suite, the last ones on any tree. */
  readonly results: readonly StageResult[];
  /** The stages that `--resume` runs. */
  readonly pending: readonly SuiteStage[];
}

const sum = (results: readonly StageResult[], key: 'passed' | 'failed'): number =>
  results.reduce((total, result) => total + result[key], 0);

/** `stored` is in the order of the runs. */
export function statusOf({ suite, stages }: Work, tree: Tree, stored: readonly StageResult[]): SuiteStatus {
  const currentOf = ({ name, scope }: SuiteStage): StageResult | undefined =>
    stored.findLast(({ stage, digest }) => stage === name && digest === digestFor(suite, scope, tree));
  const results = stages.flatMap((stage) => currentOf(stage) ?? []);
  const pending = stages.filter((stage) => currentOf(stage)?.failed !== 0);
  if (results.length === 0) {
    const old = stages.flatMap(({ name }) => stored.findLast(({ stage }) => stage === name) ?? []);
    return { suite, state: old.length === 0 ? 'not run' : 'outdated', results: old, pending };
  }
  if (sum(results, 'failed') > 0) return { suite, state: 'failed', results, pending };
  if (pending.length > 0) return { suite, state: 'incomplete', results, pending };
  if (sum(results, 'passed') === 0) return { suite, state: 'all skipped', results, pending: stages };
  const has_skips = results.some(({ skips }) => skips.length > 0);
  return { suite, state: has_skips ? 'passed with skips' : 'passed', results, pending };
}

/** A skip depends on the machine, so another run would skip the same tests. */
export const hasPassed = ({ state }: SuiteStatus): boolean =>
  state === 'passed' || state === 'passed with skips';

function row({ suite, state, results }: SuiteStatus): string[] {
  const last = results.toSorted((a, b) => a.time.localeCompare(b.time)).at(-1);
  if (last === undefined) return [suite.name, state];
  const skips = results.flatMap((result) => result.skips);
  const counts = [sum(results, 'passed'), sum(results, 'failed'), skips.length].map(String);
  const commits = [...new Set(results.map(({ commit }) => commit))].join(',');
  const date = last.time.slice(0, 16).replace('T', ' ');
  return [suite.name, state, ...counts, commits, `${wallSeconds(results)} s`, date];
}

/** The table, the skipped tests and the remaining stages of the suites that ran on this tree, and the totals. */
export function statusLines(statuses: readonly SuiteStatus[], tree: Tree): string[] {
  const header = ['SUITE', 'RESULT', 'PASSED', 'FAILED', 'SKIPPED', 'COMMIT', 'DURATION', 'DATE (UTC)'];
  const rows = [header, ...statuses.map(row)];
  const width = (column: number) => Math.max(...rows.map((cells) => cells[column]?.length ?? 0));
  const table = rows.map((cells) => cells.map((cell, column) => cell.padEnd(width(column))).join('  '));
  const current = statuses.filter(({ state }) => state !== 'outdated' && state !== 'not run');
  const results = current.flatMap((status) => status.results);
  const skips = results.flatMap(({ stage, skips }) =>
    skips.map(({ test, reason }) => `skipped: ${stage} > ${test}: ${reason ?? 'no reason'}`),
  );
  const passed = statuses.filter(hasPassed);
  const partial = passed.filter(({ state }) => state === 'passed with skips').length;
  const total = `${passed.length} of ${statuses.length} suites passed on this tree (${tree.commit})`;
  return [
    ...table.map((line) => line.trimEnd()),
    '',
    ...skips,
    ...current.flatMap(({ pending }) => pending.map(({ name }) => `still to pass: ${name}`)),
    `wall time of the results on this tree: ${Math.ceil(wallSeconds(results) / 60)} min`,
    partial === 0 ? total : `${total}, ${partial} of them with skips`,
  ];
}
