// Turns the rounds of the outage benchmark into its metrics. Pure.
import { max, median } from 'simple-statistics';
import type { Answer } from '../../lab/traffic/answers.js';
import type { Results } from '../report/results.js';
import { CASES, type Case } from './fields.js';

export interface Outage {
  /** The longest time without a reply. */
  readonly gap_ms: number;
  /** That time lasted until the fence device had finished. */
  readonly waited: boolean;
}

/** The rounds of one case on one cluster. */
export interface Series {
  readonly case: Case;
  readonly cluster: string;
  /** The gaps on the same cluster without a witness and without tuning. */
  readonly before_ms: readonly number[];
  readonly predicted_ms: number | undefined;
  readonly rounds: Outage[];
}

/** Finds the longest gap that ends after the power cut. */
export function outageOf(
  answers: readonly Pick<Answer, 'arrived_ms'>[],
  cut_ms: number,
  fenced_ms: number,
): Outage {
  let longest: Outage = { gap_ms: 0, waited: false };
  for (const [index, { arrived_ms }] of answers.entries()) {
    const previous_ms = answers[index - 1]?.arrived_ms ?? cut_ms;
    if (arrived_ms <= cut_ms || arrived_ms - previous_ms <= longest.gap_ms) continue;
    longest = {
      gap_ms: arrived_ms - previous_ms,
      waited: previous_ms < fenced_ms && fenced_ms <= arrived_ms,
    };
  }
  return longest;
}

/**
 * Records each series. A case's metrics come from its worse cluster.
 * @param others further losses of a primary, which count only as rounds
 */
export function recordSeries(results: Results, all: readonly Series[], others: readonly Outage[]): void {
  const measured = all.filter(({ rounds }) => rounds.length > 0);
  for (const name of CASES) {
    const figures = measured
      .filter((series) => series.case === name)
      .map(({ cluster, before_ms, predicted_ms, rounds }) => {
        const gaps_ms = rounds.map(({ gap_ms }) => gap_ms);
        const gaps = results.record(`${cluster}, ${name}: gap`, 'ms', gaps_ms);
        if (predicted_ms !== undefined)
          results.record(`${cluster}, ${name}: prediction`, 'ms', [predicted_ms]);
        return {
          ratio: gaps.most / median([...before_ms]),
          error: Math.abs((predicted_ms ?? NaN) / gaps.median - 1),
        };
      });
    if (figures.length === 0) continue;
    results.figure(`outage_${name}_ratio`, max(figures.map(({ ratio }) => ratio)));
    if (name !== 'sync_link')
      results.figure(`outage_${name}_prediction_error`, max(figures.map(({ error }) => error)));
  }
  const losses = [
    ...measured.flatMap((one) => (one.case === 'secondary' || one.case === 'sync_link' ? [] : one.rounds)),
    ...others,
  ];
  if (losses.length === 0) return;
  results.figure('outage_rounds', losses.length);
  results.figure('outage_rounds_waited', losses.filter(({ waited }) => waited).length);
}
