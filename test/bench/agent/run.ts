// Runs the agent benchmark.
import type { Lab } from '../../lab/lab.js';
import type { Reporter } from '../../demo/reporter.js';
import { isWanted, type Arguments } from '../arguments.js';
import { BenchmarkRunner } from '../runner.js';
import type { Run } from '../run.js';
import { AGENT } from './measure.js';
import { createFixture } from './fixture.js';

/** Requires a running cluster. */
export async function measureAgent(lab: Lab, wanted: Arguments, reporter: Reporter): Promise<Run> {
  const runner = new BenchmarkRunner(reporter);
  const fixture = await reporter.wait(
    'start a protected guest and a libvirt guest on the same host',
    createFixture(lab),
  );
  for (const measure of AGENT.filter(({ name }) => isWanted(wanted, name)))
    await runner.make(measure, (results) => measure.run(fixture, wanted.settings, results));
  const { results, failures } = runner;
  results.accel = fixture.accel;
  return { results, failures };
}
