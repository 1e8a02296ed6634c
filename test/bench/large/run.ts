// npm run bench -- --large: runs the benchmarks for guests that write a few pages at a time, all over a large memory.
import type { Reporter } from '../../demo/reporter.js';
import type { Arguments } from '../arguments.js';
import type { Run } from '../run.js';
import { BenchmarkRunner } from '../runner.js';
import type { Testbed } from '../testbed/testbed.js';
import { measureGuest } from './columns.js';
import { GUESTS } from './guests.js';
import { recordFigures } from './outcome.js';
import { measureRelease } from './release.js';
import { RELEASE_PARTS, select } from './selection.js';
import { measureTrackers } from './tracker.js';

export async function measureLarge(testbed: Testbed, wanted: Arguments, reporter: Reporter): Promise<Run> {
  const runner = new BenchmarkRunner(reporter);
  const { parts, strategies } = select(wanted);
  const { settings, quick } = wanted;
  for (const guest of GUESTS) {
    const loads = guest.loads.filter(({ part }) => parts.includes(part));
    await measureGuest({ ...guest, testbed, runner, settings, quick, loads }, strategies);
  }
  recordFigures(runner.results, parts);
  if (parts.includes('large-tracker')) await measureTrackers(testbed, runner, wanted, reporter);
  for (const part of RELEASE_PARTS.filter((name) => parts.includes(name)))
    await measureRelease({ testbed, runner, settings }, part);
  return runner;
}
