// npm run bench -- --site: runs the benchmarks for the conditions of a real site. Each boots its own guests.
import type { Reporter } from '../../demo/reporter.js';
import type { Arguments } from '../arguments.js';
import type { StandaloneBenchmark } from '../measures/benchmark.js';
import type { Run } from '../run.js';
import { BenchmarkRunner } from '../runner.js';
import type { Testbed } from '../testbed/testbed.js';
import { distant } from './distant.js';
import { largeRedis } from './large-redis.js';
import { largeState } from './large-state.js';
import { lossy } from './lossy.js';
import { ramSync } from './ram-sync.js';
import { ramTimes } from './ram-times.js';
import { slowDisk } from './slow-disk.js';
import { sparseSync } from './sparse-sync.js';

export const SITE: readonly StandaloneBenchmark[] = [
  slowDisk,
  largeState,
  sparseSync,
  largeRedis,
  distant,
  lossy,
  ramSync,
  ramTimes,
];

export async function measureSite(
  testbed: Testbed,
  { only, settings }: Arguments,
  reporter: Reporter,
): Promise<Run> {
  const runner = new BenchmarkRunner(reporter);
  const wanted = SITE.filter(({ name, onlyByName }) =>
    only.length === 0 ? !onlyByName : only.includes(name),
  );
  for (const measure of wanted)
    await runner.make(measure, (results) => measure.run(testbed, settings, results));
  return runner;
}
