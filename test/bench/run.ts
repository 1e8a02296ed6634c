// Boots the required guests and runs the selected engine benchmarks in sequence.
import type { Reporter } from '../demo/reporter.js';
import type { Arguments } from './arguments.js';
import { BenchmarkRunner, messagesOf } from './runner.js';
import { ON_COPIES, ON_DEBIAN, ON_DISK, ON_SMALL, STANDALONE } from './measures/all.js';
import type { GuestBenchmark, Benchmark } from './measures/benchmark.js';
import type { Results } from './report/results.js';
import { Fixture } from './fixture.js';
import { COPIES, DEBIAN, DISK, SMALL, type Machine } from './testbed/machine.js';
import type { Testbed } from './testbed/testbed.js';

export interface Run {
  readonly results: Results;
  /** The failed benchmarks, each with its reason. */
  readonly failures: readonly string[];
}

export async function measureAll(testbed: Testbed, wanted: Arguments, reporter: Reporter): Promise<Run> {
  const runner = new BenchmarkRunner(reporter);
  const { results, failures } = runner;
  const isWanted = ({ name, onlyByName = false, isLong = false }: Benchmark): boolean =>
    wanted.only.length === 0 ? !onlyByName && !(isLong && wanted.quick) : wanted.only.includes(name);

  const onGuests = async (machine: Machine, measures: readonly GuestBenchmark[]): Promise<void> => {
    const some = measures.filter(isWanted);
    if (some.length === 0) return;
    reporter.title(`${machine.name} guest: ${machine.memory_mib} MiB, ${machine.vcpus} vCPU`);
    const withSolo = some.some(({ name }) => name === 'echo' || name === 'cpu');
    let fixture: Fixture;
    try {
      const say = (text: string): void => {
        reporter.say(text);
      };
      const setting = Fixture.set(testbed, machine, { sync_mode: wanted.sync_mode, withSolo, say });
      fixture = await reporter.wait('boot the protected and unprotected guests', setting);
    } catch (error) {
      const reason = messagesOf(error);
      for (const { name } of some) results.missing(name, reason);
      failures.push(`${machine.name} guest: ${reason}`);
      return;
    }
    results.accel = (await fixture.pair.primary.status()).accel;
    for (const measure of some) {
      await runner.make(measure, () => measure.run(fixture, wanted.settings, results));
    }
    await fixture.clear();
  };

  for (const measure of STANDALONE.filter(isWanted)) {
    await runner.make(measure, () => measure.run(testbed, wanted.settings, results));
  }
  await onGuests(SMALL, ON_SMALL);
  await onGuests(DEBIAN, ON_DEBIAN);
  await onGuests(DISK, ON_DISK);
  await onGuests(COPIES, ON_COPIES);
  return { results, failures };
}
