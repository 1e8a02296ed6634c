// The results of the bulk loads, and the metrics and the table that follow from them. Pure.
import Table from 'cli-table3';
import { median } from 'simple-statistics';
import type { FieldName } from '../report/fields.js';
import type { Results } from '../report/results.js';
import { PLAIN_STYLE, spread } from '../report/table.js';
import { formatNumber, summarize } from '../statistics.js';
import { BULK_FIELDS } from './fields.js';
import type { Data } from './guest.js';
import type { ColumnName } from './selection.js';

/** One run of a load. A value is absent if the column does not measure it. */
export interface Round {
  readonly mb_per_s: number;
  /** In both directions, per byte of the load. */
  readonly link_bytes?: number;
  readonly qemu_s_per_gib?: number;
  readonly primary_s_per_gib?: number;
  readonly secondary_s_per_gib?: number;
  /** The median reply time of the other clients. */
  readonly reply_ms?: number;
  readonly slowest_reply_ms?: number;
  /** `reply_ms` as a multiple of that of the quiet protected guest. */
  readonly reply_ratio?: number;
  /** The CPU time of both engines, as a multiple of their time in AES-GCM. */
  readonly cpu_ratio?: number;
}

export interface BulkOutcome {
  readonly part: string;
  readonly data: Data;
  readonly column: ColumnName;
  readonly rounds: readonly Round[];
}

function valuesOf(outcome: BulkOutcome | undefined, key: keyof Round): number[] {
  return outcome?.rounds.flatMap((round) => round[key] ?? []) ?? [];
}

/** A run of the protected guest alone has no `bases`, and therefore no ratio. */
function divide(values: readonly number[], bases: readonly number[]): number[] {
  return values.slice(0, bases.length).map((value, round) => value / (bases[round] ?? NaN));
}

/** Returns a metric's value in each round. Only the reply time also counts the loads on text. */
function roundsOf(outcomes: readonly BulkOutcome[], name: FieldName, part: string): number[] {
  const of = (column: ColumnName, key: keyof Round = 'mb_per_s'): number[] =>
    valuesOf(
      outcomes.find((one) => one.part === part && one.data === 'random' && one.column === column),
      key,
    );
  if (name === 'bulk_reply_ratio') {
    const loads = outcomes.map((one) => valuesOf(one, 'reply_ratio')).filter((values) => values.length > 0);
    return loads.toSorted((a, b) => median(b) - median(a))[0] ?? [];
  }
  if (name === 'bulk_overlap_ratio') {
    const slower = of('slow link').map((rate, round) => Math.min(rate, of('slow disks')[round] ?? NaN));
    return divide(of('slow link and disks'), slower);
  }
  if (name === 'bulk_scan_rate_ratio') return divide(of('protected, 1 Gbit/s'), of('unprotected'));
  return name === 'bulk_cpu_ratio' ? of('profiled', 'cpu_ratio') : of('protected', 'link_bytes');
}

/** Records each metric with its spread. After a failure, the load with the worst reply time is unknown. */
export function recordFigures(results: Results, hasFailures: boolean): void {
  for (const { name, unit, measure } of BULK_FIELDS) {
    const values = roundsOf(results.bulk, name, measure);
    if (name === 'bulk_reply_ratio' && hasFailures) results.explain(name, 'a load has failed');
    else if (values.length > 0) results.figure(name, results.record(name, unit, values).median);
  }
}

export function bulkTable(outcomes: readonly BulkOutcome[]): string {
  const head = ['load', 'guest', 'MB/s', '× unprotected', 'link bytes', 'CPU, s/GiB', 'reply, ms', 'slowest'];
  const table = new Table({ head, style: PLAIN_STYLE });
  for (const outcome of outcomes) {
    const { part, data, column } = outcome;
    const group = outcomes.filter((one) => one.part === part && one.data === data);
    const plain = group.find((one) => one.column === 'unprotected');
    const of = (key: keyof Round): number[] => valuesOf(outcome, key);
    const range = (values: number[]): string => (values.length > 0 ? spread(summarize(values)) : '');
    const medians = (...keys: (keyof Round)[]): string =>
      keys.flatMap((key) => (of(key).length > 0 ? formatNumber(median(of(key))) : [])).join(' + ');
    table.push([
      outcome === group[0] ? `${part}, ${data}` : '',
      column,
      range(of('mb_per_s')),
      plain && plain !== outcome ? range(divide(of('mb_per_s'), valuesOf(plain, 'mb_per_s'))) : '',
      medians('link_bytes'),
      medians('qemu_s_per_gib', 'primary_s_per_gib', 'secondary_s_per_gib'),
      range(of('reply_ms')),
      medians('slowest_reply_ms'),
    ]);
  }
  return table.toString();
}
