// The results of the loads on large guests, and the metrics that follow from them. Pure.
import type { Work } from '../heavy/outcome.js';
import type { Column } from '../heavy/selection.js';
import type { Results } from '../report/results.js';
import type { Summary } from '../statistics.js';
import { EVEN_PARTS, type Part } from './selection.js';

/** The median pause of each round, and the median time of its scan. */
export interface PauseTimes {
  readonly pause_ms: Summary;
  readonly scan_ms: Summary;
}

/** The result of one load in one column. */
export interface LargeOutcome extends Partial<Work>, Partial<PauseTimes> {
  /** The part, or the title of a guest without a load. */
  readonly load: string;
  readonly column: Column;
  /** The rate, as a share of the unprotected guest's in the same round. */
  readonly work_ratio?: Summary;
  /** The median pause, as a multiple of the quiet guest's in the same round. */
  readonly pause_ratio?: Summary;
  /** The pause after the load has ended. */
  readonly cooled_pause_ms?: Summary;
}

/** Records the metrics of the default strategy. A metric stays missing if one of its selected loads has failed. */
export function recordFigures(results: Results, parts: readonly Part[]): void {
  const outcomeOf = (part: Part): LargeOutcome | undefined =>
    results.large.find(({ load, column }) => load === part && column === 'default-strategy');
  const pauses = EVEN_PARTS.filter((part) => parts.includes(part)).map(
    (part) => outcomeOf(part)?.pause_ratio?.median,
  );
  if (pauses.length > 0 && pauses.every((ratio) => ratio !== undefined))
    results.figure('large_pause_ratio', Math.max(...pauses));
  const work = outcomeOf('large-8gib')?.work_ratio;
  if (work) results.figure('large_work_ratio', work.median);
  const database = outcomeOf('large-postgres')?.work_ratio;
  if (database) results.figure('large_postgres_work_ratio', database.median);
}
