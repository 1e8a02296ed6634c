// npm run bench -- --heavy: runs the benchmarks for guests that write to gigabytes of memory.
import type { Reporter } from '../../demo/reporter.js';
import type { Arguments } from '../arguments.js';
import type { Run } from '../run.js';
import { BenchmarkRunner } from '../runner.js';
import type { Testbed } from '../testbed/testbed.js';
import { protect, runColo, runProtected, runUnprotected, type Context } from './columns.js';
import { GUESTS } from './guests.js';
import { recordFigures } from './outcome.js';
import { COLUMNS, PARTS, select, type Part, type Selection } from './selection.js';
import { TRACKERS, measureTracker } from './tracker.js';
import { forEachColumn, stepOf } from './turns.js';

export const HEAVY: readonly string[] = [...PARTS, ...COLUMNS];

async function measureGuest(context: Context, { strategies, withColo }: Selection): Promise<void> {
  const parts = [...context.loads, ...(context.epochs ?? [])].map(({ part }) => part);
  if (parts.length === 0) return;
  const step = stepOf(context, parts);
  let loads: Awaited<ReturnType<typeof runUnprotected>> | undefined;
  await forEachColumn(context, step, strategies, async ({ pair, column, like }) => {
    if (!loads) {
      loads = await step('calibrate and measure unprotected', () => runUnprotected(context, like));
      if (!loads) return false;
      if (withColo) await runColo(context, like, loads);
    }
    const quiet_ms = await step('fill and protect', () => protect(context, pair, column));
    if (quiet_ms !== undefined) await runProtected(context, { pair, column, quiet_ms }, loads);
    return true;
  });
}

export async function measureHeavy(testbed: Testbed, wanted: Arguments, reporter: Reporter): Promise<Run> {
  const runner = new BenchmarkRunner(reporter);
  const selection = select(wanted);
  const isSelected = ({ part }: { readonly part: Part }) => selection.parts.includes(part);
  const shared = { testbed, runner, settings: wanted.settings, calibrated: new Map() };
  for (const { loads, epochs = [], ...guest } of GUESTS) {
    const parts = { loads: loads.filter(isSelected), epochs: epochs.filter(isSelected) };
    await measureGuest({ ...shared, ...guest, ...parts }, selection);
  }
  for (const tracker of TRACKERS.filter(isSelected)) {
    await runner.make({ name: tracker.part, title: `the tracker alone, ${tracker.gib} GiB` }, (results) =>
      measureTracker(testbed, tracker, wanted.quick ? 1 : 3, results),
    );
  }
  recordFigures(runner.results, selection);
  return runner;
}
