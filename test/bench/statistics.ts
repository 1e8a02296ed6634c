// Medians, ranges and ratios of benchmark rounds.
import { max, mean, median, min, sampleStandardDeviation } from 'simple-statistics';

export interface Summary {
  readonly median: number;
  readonly least: number;
  readonly most: number;
  readonly rounds: number;
}

/** @throws if `values` is empty or contains a non-finite number */
export function summarize(values: readonly number[]): Summary {
  const list = [...values];
  if (list.length === 0) throw new Error('no rounds to summarize');
  const bad = list.find((value) => !Number.isFinite(value));
  if (bad !== undefined) throw new Error(`a round gave ${bad}, which is not a finite number`);
  return {
    median: median(list),
    least: min(list),
    most: max(list),
    rounds: list.length,
  };
}

/**
 * Divides each value by the base from the same round, which had similar background load.
 * @throws if the round counts differ
 */
export function ratios(values: readonly number[], bases: readonly number[]): Summary {
  if (values.length !== bases.length)
    throw new Error(`cannot compare ${values.length} rounds against ${bases.length}`);
  return summarize(values.map((value, round) => value / (bases[round] ?? NaN)));
}

/** With fewer rounds, two standard errors cover much less than 95%. */
const INTERVAL_MIN_ROUNDS = 10;

/** The geometric mean of the rounds' ratios, within two standard errors. Undefined if there are too few rounds. */
export function ratioInterval(values: readonly number[], bases: readonly number[]): Summary | undefined {
  const logs = values.map((value, round) => Math.log(value / (bases[round] ?? NaN)));
  if (logs.length < INTERVAL_MIN_ROUNDS) return undefined;
  const error = (2 * sampleStandardDeviation(logs)) / Math.sqrt(logs.length);
  const at = (offset: number): number => Math.exp(mean(logs) + offset);
  return { median: at(0), least: at(-error), most: at(error), rounds: logs.length };
}

/** Formats a value with about three significant digits. */
export function formatNumber(value: number): string {
  if (!Number.isFinite(value)) return String(value);
  const digits = value === 0 ? 0 : Math.max(0, 2 - Math.floor(Math.log10(Math.abs(value))));
  return value.toFixed(Math.min(digits, 4));
}
