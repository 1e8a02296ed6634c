// Measures the loads of a large guest: their work unprotected, and their work and pauses under each tracker strategy.
import { setTimeout as sleep } from 'node:timers/promises';
import { assertProtected } from '../heavy/cost.js';
import type { Work } from '../heavy/outcome.js';
import { writer, type Guest } from '../heavy/programs.js';
import type { Strategy } from '../heavy/selection.js';
import { runInTurn, stepOf, withUnprotected, type Stage } from '../heavy/turns.js';
import { calibrate, measureWork } from '../heavy/work.js';
import { repeated } from '../measures/benchmark.js';
import { pausesOf } from '../report/checkpoints.js';
import { summarize } from '../statistics.js';
import type { Pair, Window } from '../testbed/pair.js';
import { WRITES_PER_SECOND, type LargeGuest, type LargeLoad } from './guests.js';
import { dividedBy, type PauseTimes } from './outcome.js';

export interface Context extends Stage, LargeGuest {
  /** A quick run halves each warm-up. */
  readonly quick: boolean;
}

interface Timed extends Pick<LargeLoad, 'program' | 'warm_up_ms'> {
  readonly steps: number;
}

interface CalibratedLoad extends LargeLoad, Timed {
  readonly unprotected: Work;
}

/** Only the echo client runs. The warm-up is the time that the engine has to cool down. */
const QUIET: Timed = { program: writer('rest'), steps: 0, warm_up_ms: 10_000 };

/** The first load calibrates the computation between two writes, and the others use the same. */
async function runUnprotected({ settings, loads, runner }: Context, guest: Guest): Promise<CalibratedLoad[]> {
  const calibrated: CalibratedLoad[] = [];
  let steps: number | undefined;
  for (const load of loads) {
    steps ??= await calibrate(guest, settings, load.program, WRITES_PER_SECOND);
    const { work } = await measureWork(guest, settings, { ...load, steps });
    runner.results.large.push({ load: load.part, column: 'unprotected', ...work });
    calibrated.push({ ...load, steps, unprotected: work });
  }
  return calibrated;
}

async function measureProtected(
  { testbed, settings, runner, quick }: Context,
  pair: Pair,
  title: string,
  load: Timed,
): Promise<Work & PauseTimes> {
  const round = async (): Promise<Window> => (await pair.during(() => sleep(settings.measured_ms))).window;
  const { work, observed: windows = [] } = await measureWork(
    { testbed, address: pair.address },
    { ...settings, warm_up_ms: quick ? load.warm_up_ms / 2 : load.warm_up_ms },
    load,
    () => repeated(settings.rounds, round),
  );
  for (const { status } of windows) assertProtected(status);
  const { pause } = runner.results.load(title, windows);
  const scans_ms = windows.map((window) => pausesOf(window).parts.scan?.p50_ms ?? NaN);
  return { ...work, pause_ms: pause.rounds, scan_ms: summarize(scans_ms) };
}

/** Returns the median pause. */
async function measureQuiet(context: Context, pair: Pair, column: Strategy): Promise<number> {
  const load = `quiet ${context.machine.name} guest`;
  const { pause_ms, scan_ms, reply_ms } = await measureProtected(context, pair, `${load}, ${column}`, QUIET);
  context.runner.results.large.push({ load, column, pause_ms, scan_ms, reply_ms });
  return pause_ms.median;
}

async function runProtected(
  context: Context,
  { pair, column, quiet_ms }: { readonly pair: Pair; readonly column: Strategy; readonly quiet_ms: number },
  load: CalibratedLoad,
): Promise<void> {
  const title = `${load.part}, ${column}`;
  await context.runner.make({ name: load.part, title }, async ({ large }, progress) => {
    const loaded = await measureProtected(context, pair, title, load);
    progress(`(the pause was ${loaded.pause_ms.median.toFixed(2)} ms; cooling down)`);
    const cooled = await measureProtected(context, pair, `${title}, afterwards`, QUIET);
    large.push({
      ...{ load: load.part, column, ...loaded },
      work_ratio: dividedBy(loaded.per_second, load.unprotected.per_second.median),
      pause_ratio: loaded.pause_ms.median / quiet_ms,
      cooled_pause_ms: cooled.pause_ms,
    });
  });
}

export async function measureGuest(context: Context, strategies: readonly Strategy[]): Promise<void> {
  const { testbed, prepare } = context;
  const parts = context.loads.map(({ part }) => part);
  if (parts.length === 0) return;
  const step = stepOf(context, parts);
  await runInTurn(context, step, strategies, {
    reference: (like) =>
      step('fill and measure unprotected', () =>
        withUnprotected(context, like, (guest) => runUnprotected(context, guest)),
      ),
    column: async (pair, column, loads) => {
      const quiet_ms = await step('fill, protect and measure without a load', async () => {
        await prepare({ testbed, address: pair.address });
        await pair.protect();
        return measureQuiet(context, pair, column);
      });
      if (quiet_ms === undefined) return;
      for (const load of loads) await runProtected(context, { pair, column, quiet_ms }, load);
    },
  });
}
