import { expect, test } from 'vitest';
import { recordRatios } from '../releases.js';
import { Results } from '../report/results.js';
import { summarize } from '../statistics.js';
import { cellsOf, collectionOf, recordCollectFigures, type Cell, type Collection } from './collections.js';
import { recordFigures, type LargeOutcome } from './outcome.js';
import { POOL_PARTS, select } from './selection.js';
import { collectionsTable, largeTable } from './table.js';

const OUTCOMES: readonly LargeOutcome[] = [
  {
    load: 'large-256mib',
    column: 'default-strategy',
    pause_ratio: summarize([1.1]),
    work_ratio: summarize([0.7]),
  },
  { load: 'large-2gib', column: 'default-strategy', pause_ratio: summarize([1.9]) },
  { load: 'large-skewed', column: 'default-strategy', pause_ratio: summarize([5]) },
  { load: 'large-8gib', column: 'kvm-strategy', pause_ratio: summarize([7]), work_ratio: summarize([0.2]) },
  {
    load: 'large-8gib',
    column: 'default-strategy',
    pause_ratio: summarize([1.4]),
    work_ratio: summarize([0.5, 0.6, 0.8]),
  },
];

function collection(cell: Cell, ...times_us: number[]): Collection {
  const counts = {
    pages_per_second: cell.rate,
    hot_mib: 3,
    scanned_bytes: 2048,
    waiting_faults: 5,
    protect_calls: 7,
  };
  return collectionOf(
    cell,
    times_us.map((collect_us) => ({ collect_us, ...counts })),
  );
}

test('the metrics come from the even loads under the default strategy', () => {
  const results = new Results();
  results.large.push(...OUTCOMES);
  recordFigures(results, POOL_PARTS);
  expect(results.figures).toMatchObject({ large_pause_ratio: 1.9, large_work_ratio: 0.6 });
});

test('the worst pause is missing if a selected load has failed', () => {
  const results = new Results();
  results.large.push(...OUTCOMES.filter(({ load }) => load !== 'large-2gib'));
  recordFigures(results, POOL_PARTS);
  expect(results.figures.large_pause_ratio).toBeNull();
});

test('a collection with kvm-log at 48 GiB is compared with the page tables at 2 GiB and the same rate', () => {
  const results = new Results();
  results.collections.push(
    collection({ tracker: 'kvm-log', gib: 2, rate: 20_000 }, 1),
    collection({ tracker: 'page-tables', gib: 2, rate: 5000 }, 10),
    collection({ tracker: 'page-tables', gib: 2, rate: 20_000 }, 900, 1000, 4000),
    collection({ tracker: 'page-tables', gib: 48, rate: 20_000 }, 30_000),
    collection({ tracker: 'kvm-log', gib: 48, rate: 20_000 }, 500),
    collection({ tracker: 'kvm-log', gib: 48, rate: 150_000 }, 800),
  );
  recordCollectFigures(results);
  expect(results.figures).toMatchObject({ large_collect_ratio: 0.5, large_collect_fast_ratio: null });
});

test('a quick run measures the trackers at 2 and 48 GiB only', () => {
  expect(cellsOf(false)).toHaveLength(24);
  expect(new Set(cellsOf(true).map(({ gib }) => gib))).toEqual(new Set([2, 48]));
});

test('each rate is compared with the last release round by round', () => {
  const results = new Results();
  const rates = new Map([
    ['SET', { release: [10, 100, 20], current: [9, 50, 40] }],
    ['GET', { release: [10], current: [12] }],
  ]);
  expect(recordRatios(results, 'requests/s', rates)).toEqual([0.9, 1.2]);
  expect(results.rows.find(({ what }) => what === 'SET')?.guarded).toMatchObject({ least: 0.5, most: 2 });
});

test('the comparisons with the last release run only when named', () => {
  expect(select({ only: [], quick: false }).parts).toEqual([
    ...POOL_PARTS,
    'large-postgres',
    'large-tracker',
  ]);
  expect(select({ only: ['kvm-strategy'], quick: true })).toEqual({
    parts: POOL_PARTS,
    strategies: ['kvm-strategy'],
  });
  expect(select({ only: ['heavy-release'], quick: true }).parts).toEqual(['heavy-release']);
});

test('the tables show the spreads', () => {
  expect(largeTable(OUTCOMES)).toMatch(/large-8gib, default-strategy .* 0\.600 \(0\.500 - 0\.800\)/);
  const table = collectionsTable([collection({ tracker: 'kvm-log', gib: 48, rate: 5000 }, 100, 200, 400)]);
  expect(table).toMatch(/kvm-log .* 48 .* 5000 .* 200 \(100 - 400\) .* 3\.00 .* 2\.00 .* 5\.00 .* 7\.00/);
});
