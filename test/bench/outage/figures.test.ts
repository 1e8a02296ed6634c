import { expect, test } from 'vitest';
import { Results } from '../report/results.js';
import { outageOf, recordSeries, type Series } from './figures.js';

const answersAt = (...times_ms: number[]) =>
  times_ms.map((arrived_ms) => ({ arrived_ms, sent_ms: 0, rtt_ms: 0, counter: 0 }));

test.for([
  ['resumes during the fencing', [0, 9000, 9990, 12_000, 13_500, 14_990, 15_010], 2010, false],
  ['resumes after the fencing', [9990, 10_005, 15_200], 5195, true],
  ['answers once, and then waits for the fencing', [9990, 11_000, 15_200], 4200, true],
] as const)('a guest that %s', ([, times_ms, gap_ms, waited]) => {
  expect(outageOf(answersAt(...times_ms), 10_000, 15_000)).toEqual({ gap_ms, waited });
});

test('a case takes the worst gap of its worse cluster, and only losses of a primary count as rounds', () => {
  const series = (name: Series['case'], before_ms: number[], predicted_ms: number, gaps_ms: number[]) => ({
    ...{ case: name, cluster: 'two nodes', before_ms, predicted_ms },
    rounds: gaps_ms.map((gap_ms) => ({ gap_ms, waited: gap_ms > 10_000 })),
  });
  const results = new Results();
  const all = [
    series('secondary', [20_000], 1000, [1000]),
    series('primary', [19_000, 20_000, 30_000], 3300, [2000, 3000, 4000]),
    series('primary', [10_000], 1600, [1000, 2000, 3000]),
    series('fast', [10_000], 1000, []),
  ];
  recordSeries(results, all, [{ gap_ms: 12_000, waited: true }]);
  expect(results.figures).toMatchObject({
    ...{ outage_secondary_ratio: 0.05, outage_primary_ratio: 0.3, outage_fast_ratio: null },
    ...{ outage_primary_prediction_error: 0.2, outage_rounds: 7, outage_rounds_waited: 1 },
  });
});
