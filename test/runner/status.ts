// Decides which long suites have passed on a tree, and formats the table of `npm run test:long -- --status`.
import type { SuiteResult } from './results.js';
import type { Suite } from './suites.js';
import { digestFor, type Tree } from './tree.js';

export interface SuiteStatus {
  readonly suite: Suite;
  /** `outdated`: the suite has run only on other trees. `all skipped`: it ran no test. */
  readonly state: 'passed' | 'passed with skips' | 'all skipped' | 'failed' | 'outdated' | 'not run';
  /** The last result on this tree, or else the last one on any tree. */
  readonly result?: SuiteResult;
}

/** `results` are in the order of their runs. */
export function statusOf(suite: Suite, tree: Tree, results: readonly SuiteResult[]): SuiteStatus {
  const own = results.filter((result) => result.suite === suite.name);
  const current = own.findLast(({ digest }) => digest === digestFor(suite, tree));
  const result = current ?? own.at(-1);
  if (result === undefined) return { suite, state: 'not run' };
  if (current === undefined) return { suite, state: 'outdated', result };
  if (result.failed > 0) return { suite, state: 'failed', result };
  if (result.passed === 0) return { suite, state: 'all skipped', result };
  return { suite, state: result.skips.length > 0 ? 'passed with skips' : 'passed', result };
}

/** A skip depends on the machine, so another run would skip the same tests. */
export const hasPassed = ({ state }: SuiteStatus) => state === 'passed' || state === 'passed with skips';

function row({ suite, state, result }: SuiteStatus): string[] {
  if (result === undefined) return [suite.name, state];
  const { passed, failed, skips, commit, duration_s, time } = result;
  const counts = [passed, failed, skips.length].map(String);
  return [suite.name, state, ...counts, commit, `${duration_s} s`, time.slice(0, 16).replace('T', ' ')];
}

/** The table, the tests that were skipped on this tree, and a total. */
export function statusLines(statuses: readonly SuiteStatus[], tree: Tree): string[] {
  const header = ['SUITE', 'RESULT', 'PASSED', 'FAILED', 'SKIPPED', 'COMMIT', 'DURATION', 'DATE (UTC)'];
  const rows = [header, ...statuses.map(row)];
  const width = (column: number) => Math.max(...rows.map((cells) => cells[column]?.length ?? 0));
  const table = rows.map((cells) => cells.map((cell, column) => cell.padEnd(width(column))).join('  '));
  const skips = statuses
    .filter(({ state }) => state !== 'outdated')
    .flatMap(({ suite, result }) => (result?.skips ?? []).map((skip) => ({ suite, ...skip })))
    .map(({ suite, test, reason }) => `skipped: ${suite.name} > ${test}: ${reason ?? 'no reason'}`);
  const passed = statuses.filter(hasPassed);
  const partial = passed.filter(({ state }) => state === 'passed with skips').length;
  const total = `${passed.length} of ${statuses.length} suites passed on this tree (${tree.commit})`;
  return [
    ...table.map((line) => line.trimEnd()),
    '',
    ...skips,
    partial === 0 ? total : `${total}, ${partial} of them with skips`,
  ];
}
