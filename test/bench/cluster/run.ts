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
  for (const measure of benchmarks.filter(({ name }) => isWanted(wanted, name)))
    await runner.make(measure, (results) => measure.run(wanted.settings, results));
  const { results, failures } = runner;
  return { results, failures };
}
