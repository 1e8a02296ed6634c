// Runs the cluster benchmarks, each on a new cluster.
import type { Reporter } from '../../demo/reporter.js';
import { isWanted, type Arguments } from '../arguments.js';
import { BenchmarkRunner } from '../runner.js';
import type { Run } from '../run.js';
import type { ClusterBenchmark } from './measure.js';

export async function measureCluster(
  benchmarks: readonly ClusterBenchmark[],
  wanted: Arguments,
  reporter: Reporter,
): Promise<Run> {
  const runner = new BenchmarkRunner(reporter);
  const omitsSlow = wanted.quick && wanted.only.length === 0;
  const selected = benchmarks.filter(
    ({ name, is_slow }) => isWanted(wanted, name) && !(is_slow && omitsSlow),
  );
  for (const measure of selected)
    await runner.make(measure, (results, progress) => measure.run(wanted.settings, results, progress));
  const { results, failures } = runner;
  return { results, failures };
}
