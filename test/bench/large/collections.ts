// The cells of `large-tracker`, their results, and the metrics that follow from them. Pure.
import * as v from 'valibot';
import type { Results } from '../report/results.js';
import { summarize, type Summary } from '../statistics.js';

const TRACKERS = ['page-tables', 'kvm-log'] as const;
const SIZES_GIB = [2, 8, 48, 64];
const REFERENCE_GIB = 2;
const COMPARED_GIB = 48;
const RATES = [5000, 20_000, 150_000];
const FIGURES = [
  { name: 'large_collect_ratio', rate: 20_000 },
  { name: 'large_collect_fast_ratio', rate: 150_000 },
] as const;

export interface Cell {
  readonly tracker: (typeof TRACKERS)[number];
  readonly gib: number;
  /** The requested pages per second. */
  readonly rate: number;
}

/** One line of `measure collect`. The last three numbers are per collection. */
export const collectRound = v.object({
  collect_us: v.number(),
  pages_per_second: v.number(),
  hot_mib: v.number(),
  scanned_bytes: v.number(),
  waiting_faults: v.number(),
  protect_calls: v.number(),
});
export type Round = v.InferOutput<typeof collectRound>;

/** The medians over the rounds of a cell, and the spread of its CPU time. */
export interface Collection extends Cell, Omit<Round, 'collect_us'> {
  readonly collect_us: Summary;
}

/** A quick run has only the sizes that the metrics need. */
export function cellsOf(quick: boolean): Cell[] {
  const sizes_gib = quick ? [REFERENCE_GIB, COMPARED_GIB] : SIZES_GIB;
  return RATES.flatMap((rate) =>
    TRACKERS.flatMap((tracker) => sizes_gib.map((gib) => ({ tracker, gib, rate }))),
  );
}

export function collectionOf(cell: Cell, rounds: readonly Round[]): Collection {
  const of = (key: keyof Round): Summary => summarize(rounds.map((round) => round[key]));
  return {
    ...cell,
    collect_us: of('collect_us'),
    pages_per_second: of('pages_per_second').median,
    hot_mib: of('hot_mib').median,
    scanned_bytes: of('scanned_bytes').median,
    waiting_faults: of('waiting_faults').median,
    protect_calls: of('protect_calls').median,
  };
}

/** A metric stays missing if one of its two cells has failed. */
export function recordCollectFigures(results: Results): void {
  const time_us = (cell: Cell): number | undefined =>
    results.collections.find(
      ({ tracker, gib, rate }) => tracker === cell.tracker && gib === cell.gib && rate === cell.rate,
    )?.collect_us.median;
  for (const { name, rate } of FIGURES) {
    const compared_us = time_us({ tracker: 'kvm-log', gib: COMPARED_GIB, rate });
    const reference_us = time_us({ tracker: 'page-tables', gib: REFERENCE_GIB, rate });
    if (compared_us !== undefined && reference_us !== undefined)
      results.figure(name, compared_us / reference_us);
  }
}
