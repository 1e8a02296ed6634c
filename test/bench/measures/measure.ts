// Benchmark types.
import type { Findings } from '../report/findings.js';
import type { Settings } from '../settings.js';
import type { Stage } from '../stage.js';
import type { Yard } from '../yard/yard.js';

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
export interface GuestMeasure extends Named {
  readonly on: 'small' | 'debian' | 'disk' | 'copies';
  readonly run: (stage: Stage, settings: Settings, findings: Findings) => Promise<void>;
}

/** A benchmark that needs no shared fixture. */
export interface OwnMeasure extends Named {
  readonly on: 'nothing';
  readonly run: (yard: Yard, settings: Settings, findings: Findings) => Promise<void>;
}

export type Measure = GuestMeasure | OwnMeasure;

/** Runs `step` sequentially `times` times and returns the results. */
export async function repeated<T>(times: number, step: (round: number) => Promise<T>): Promise<T[]> {
  const results: T[] = [];
  for (let round = 0; round < times; round += 1) results.push(await step(round));
  return results;
}
