import { describe, expect, test } from 'vitest';
import { Results } from '../report/results.js';
import { bulkTable, recordFigures, type BulkOutcome, type Round } from './outcome.js';
import { select, type ColumnName } from './selection.js';

function outcome(part: string, column: ColumnName, key: keyof Round, values: number[]): BulkOutcome {
  return { part, data: 'random', column, rounds: values.map((value) => ({ mb_per_s: 1, [key]: value })) };
}

function recorded(outcomes: readonly BulkOutcome[], hasFailures = false): Results {
  const results = new Results();
  results.bulk.push(...outcomes);
  recordFigures(results, hasFailures);
  return results;
}

const SCAN = [
  outcome('bulk-scan', 'unprotected', 'mb_per_s', [1000, 500, 100]),
  outcome('bulk-scan', 'protected, 1 Gbit/s', 'mb_per_s', [100, 100, 30]),
];

describe('the bulk metrics', () => {
  test('omit a ratio to a guest that did not run', () => {
    expect(recorded(SCAN.slice(1)).figures).toMatchObject({ bulk_scan_rate_ratio: null });
  });

  test('divide the rates of the same round, and keep the spread', () => {
    const { figures, rows } = recorded([
      ...SCAN,
      outcome('bulk-overlap', 'slow link', 'mb_per_s', [100, 120]),
      outcome('bulk-overlap', 'slow disks', 'mb_per_s', [120, 80]),
      outcome('bulk-overlap', 'slow link and disks', 'mb_per_s', [50, 60]),
    ]);
    expect(figures).toMatchObject({ bulk_scan_rate_ratio: 0.2, bulk_cpu_ratio: null });
    expect(rows).toMatchObject([
      { what: 'bulk_scan_rate_ratio', guarded: { least: 0.1, most: 0.3 } },
      { what: 'bulk_overlap_ratio', guarded: { least: 0.5, most: 0.75 } },
    ]);
  });

  test('count link bytes with random data and without other clients', () => {
    const { figures } = recorded([
      { ...outcome('bulk-copy', 'protected', 'link_bytes', [1]), data: 'text' },
      outcome('bulk-copy', 'protected, 1 Gbit/s', 'link_bytes', [4]),
      outcome('bulk-copy', 'protected', 'link_bytes', [3]),
    ]);
    expect(figures).toMatchObject({ bulk_copy_bytes_ratio: 3, bulk_write_bytes_ratio: null });
  });

  test('report the reply time of the worst load, unless a load has failed', () => {
    const loads: BulkOutcome[] = [
      outcome('bulk-write', 'protected, 1 Gbit/s', 'reply_ratio', [2, 90, 3]),
      { ...outcome('bulk-scan', 'protected, 1 Gbit/s', 'reply_ratio', [40, 50, 60]), data: 'text' },
    ];
    expect(recorded(loads).figures.bulk_reply_ratio).toBe(50);
    expect(recorded(loads, true).reasons.bulk_reply_ratio).toBe('a load has failed');
  });
});

test('the table compares each guest with the unprotected one', () => {
  expect(bulkTable(SCAN)).toMatch(
    /protected, 1 Gbit\/s .* 100 \(30\.0 - 100\) .* 0\.200 \(0\.100 - 0\.300\)/,
  );
});

test('--only selects parts, guests and data independently', () => {
  const quick = select({ only: ['bulk-scan', 'protected'], quick: true });
  expect(quick).toMatchObject({ files: [{ columns: ['protected, 1 Gbit/s', 'protected'] }], database: [] });
  expect(quick.kinds).toEqual(['random']);
  expect(select({ only: [], quick: false }).kinds).toEqual(['random', 'text']);
  const { files, database, kinds } = select({ only: ['text-data', 'qcow2-disk'], quick: true });
  expect([files.length, database.length, kinds]).toEqual([8, 2, ['text']]);
});
