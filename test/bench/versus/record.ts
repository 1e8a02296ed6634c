// Derives a benchmark's metrics from its comparisons.
import type { Results } from '../report/results.js';
import { LABELS, ratioOf, type Comparison } from './comparison.js';
import { RATIOS } from './fields.js';

/** Records the comparisons of one benchmark. If there are several rates or benchmarks, each metric takes the lowest ratio. */
export function record(results: Results, comparisons: readonly Comparison[]): void {
  results.comparisons.push(...comparisons);
  const [first] = comparisons;
  for (const { name, of, to } of RATIOS.filter(({ measure }) => measure === first?.measure)) {
    const medians = comparisons.flatMap((one) => to.flatMap((base) => ratioOf(one, of, base)?.median ?? []));
    const failed = to.find((base) => first?.errors[base] !== undefined);
    if (failed) results.explain(name, `${LABELS[failed]}: failed in ${first?.errors[failed] ?? ''}`);
    else if (medians.length > 0)
      results.figure(name, Math.min(...medians, results.figures[name] ?? Infinity));
  }
}
