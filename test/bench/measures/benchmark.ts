// Benchmark types.
import type { Results } from '../report/results.js';
import type { Settings } from '../settings.js';
import type { Fixture } from '../fixture.js';
import type { Testbed } from '../testbed/testbed.js';

interface Named {
  /** For --only. */
  readonly name: string;
  readonly title: string;
  /** Runs only if named with --only, because it compares settings and takes minutes. */
  readonly onlyByName?: boolean;
  /** Skipped by --quick. */
  readonly isLong?: boolean;
}

/** A benchmark that uses the guests of a shared fixture. */
export interface GuestBenchmark extends Named {
  readonly on: 'small' | 'debian' | 'disk' | 'copies';
  readonly run: (fixture: Fixture, settings: Settings, results: Results) => Promise<void>;
}

/** A benchmark that needs no shared fixture. */
export interface StandaloneBenchmark extends Named {
  readonly on: 'nothing';
  readonly run: (testbed: Testbed, settings: Settings, results: Results) => Promise<void>;
}

export type Benchmark = GuestBenchmark | StandaloneBenchmark;

/** Runs `step` sequentially `times` times and returns the results. */
export async function repeated<T>(times: number, step: (round: number) => Promise<T>): Promise<T[]> {
  const results: T[] = [];
  for (let round = 0; round < times; round += 1) results.push(await step(round));
  return results;
}
