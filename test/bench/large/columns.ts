// Measures the loads of a large guest under each tracker strategy. An unprotected guest and a quiet one take turns with it,
// because the speed of a shared machine changes within minutes.
import { setTimeout as sleep } from 'node:timers/promises';
import { assertProtected } from '../heavy/cost.js';
import type { Work } from '../heavy/outcome.js';
import { writer, type Guest, type Program } from '../heavy/programs.js';
import type { Strategy } from '../heavy/selection.js';
import { forEachColumn, stepOf, withUnprotected, type BootedColumn, type Stage } from '../heavy/turns.js';
import { calibrate, measureWork } from '../heavy/work.js';
import { pausesOf } from '../report/checkpoints.js';
import { orderOf } from '../rounds.js';
import { ratioInterval, ratios, summarize, type Summary } from '../statistics.js';
import { SMALL } from '../testbed/machine.js';
import { Pair, type Window } from '../testbed/pair.js';
import { failOverUnderLoad } from './failover.js';
import { WRITES_PER_SECOND, type LargeGuest, type LargeLoad } from './guests.js';

export interface Context extends Stage, LargeGuest {
  /** A quick run halves each warm-up. */
  readonly quick: boolean;
}

interface Lineup {
  readonly column: Strategy;
  readonly large: Pair;
  readonly quiet: Pair;
  readonly unprotected: Guest;
}

interface Load {
  readonly program: Program;
  readonly steps: number;
}

interface ProtectedTurn extends Work {
  readonly window: Window;
}

interface Rounds {
  readonly loaded: ProtectedTurn[];
  readonly quiet: ProtectedTurn[];
  readonly unprotected: Work[];
}

/** Only the echo client runs. */
const QUIET: Load = { program: writer('rest'), steps: 0 };
/** The time that the engine has to cool down. */
const COOLING_MS = 10_000;
/** Only collections cool a region, and an idle guest has hardly any. A short warm-up therefore suffices after a break. */
const TURN = { rounds: 1, warm_up_ms: 500 };

async function protectedTurn(
  { testbed, settings }: Context,
  pair: Pair,
  load: Load,
  warm_up_ms = TURN.warm_up_ms,
): Promise<ProtectedTurn> {
  const { work, observed } = await measureWork(
    { testbed, address: pair.address },
    { ...settings, ...TURN, warm_up_ms },
    load,
    () => pair.during(() => sleep(settings.measured_ms)),
  );
  if (!observed) throw new Error('the turn has no statistics');
  assertProtected(observed.window.status);
  return { ...work, window: observed.window };
}

async function takeTurns(context: Context, lineup: Lineup, load: Load, plain: Load): Promise<Rounds> {
  const { settings } = context;
  const { large, quiet, unprotected } = lineup;
  const rounds: Rounds = { loaded: [], quiet: [], unprotected: [] };
  const unprotectedTurn = async (): Promise<number> =>
    rounds.unprotected.push((await measureWork(unprotected, { ...settings, ...TURN }, plain)).work);
  // The loaded guest's turn is next to both others.
  const turns: (() => Promise<unknown>)[] = [
    () => large.idleDuring(() => quiet.idleDuring(unprotectedTurn)),
    () => quiet.idleDuring(async () => rounds.loaded.push(await protectedTurn(context, large, load))),
    () => large.idleDuring(async () => rounds.quiet.push(await protectedTurn(context, quiet, QUIET))),
  ];
  for (let round = 0; round < settings.rounds; round += 1) {
    for (const turn of orderOf(turns, round)) await turn();
  }
  return rounds;
}

const pauseOf = ({ window }: ProtectedTurn): number => pausesOf(window).whole.p50_ms;
const scanOf = ({ window }: ProtectedTurn): number => pausesOf(window).parts.scan?.p50_ms ?? NaN;
const rateOf = ({ per_second }: Work): number => per_second.median;

function workOf(turns: readonly Work[]): Work {
  const reply_ms = summarize(turns.map((turn) => turn.reply_ms.median));
  return { per_second: summarize(turns.map(rateOf)), reply_ms };
}

function record(
  { runner: { results } }: Context,
  { load, column }: { readonly load: string; readonly column: Strategy },
  { loaded, quiet, unprotected }: Rounds,
  cooled: ProtectedTurn,
): void {
  const title = `${load}, ${column}`;
  const compared = (what: string, unit: string, values: number[], bases: number[]): Summary => {
    const guarded = ratioInterval(values, bases);
    if (guarded) results.rows.push({ what: `${title}: ${what}, mean and its noise`, unit, guarded });
    return ratios(values, bases);
  };
  const windows = loaded.map(({ window }) => window);
  results.load(title, windows);
  results.large.push(
    { load, column: 'unprotected', ...workOf(unprotected) },
    {
      load: 'quiet guest',
      column,
      pause_ms: summarize(quiet.map(pauseOf)),
      reply_ms: workOf(quiet).reply_ms,
    },
    {
      ...{ load, column, ...workOf(loaded) },
      pause_ms: summarize(loaded.map(pauseOf)),
      scan_ms: summarize(loaded.map(scanOf)),
      work_ratio: compared('work', '× unprotected', loaded.map(rateOf), unprotected.map(rateOf)),
      pause_ratio: compared('pause', '× quiet', loaded.map(pauseOf), quiet.map(pauseOf)),
      cooled_pause_ms: summarize([pauseOf(cooled)]),
    },
  );
}

async function measureLoad(context: Context, lineup: Lineup, wanted: LargeLoad): Promise<void> {
  const { testbed, settings, runner, quick, loads } = context;
  const { column, large, unprotected } = lineup;
  const { part, program, unprotected: plain = program } = wanted;
  const share = quick ? 0.5 : 1;
  await runner.make({ name: part, title: `${part}, ${column}` }, async (_, progress) => {
    const steps = await calibrate(unprotected, settings, plain, WRITES_PER_SECOND);
    const load = { program, steps };
    await protectedTurn(context, large, load, wanted.warm_up_ms * share);
    progress('(taking turns)');
    const rounds = await takeTurns(context, lineup, load, { program: plain, steps });
    progress('(cooling down)');
    const cooled = await protectedTurn(context, large, QUIET, COOLING_MS * share);
    record(context, { load: part, column }, rounds, cooled);
    if (wanted !== loads.at(-1)) return;
    progress('(comparing the replica, and failing over)');
    await failOverUnderLoad(large, { testbed, address: large.address }, settings, load);
  });
}

async function measureColumn(context: Context, { pair, column, machine, like }: BootedColumn): Promise<true> {
  const { testbed, prepare, prepareUnprotected } = context;
  const { name, number, environment = [] } = machine;
  const quiet = await Pair.boot(testbed, { ...SMALL, name: `q${name}`, number: number + 4, environment });
  // The two guests fill their memory at the same time.
  const prepareBoth = async (guest: Guest): Promise<void> => {
    await Promise.all([prepareUnprotected(guest), prepare({ testbed, address: pair.address })]);
  };
  try {
    await withUnprotected({ ...context, machine, prepare: prepareBoth }, like, async (unprotected) => {
      await pair.protect();
      await quiet.protect();
      for (const load of context.loads)
        await measureLoad(context, { column, large: pair, quiet, unprotected }, load);
    });
  } finally {
    await quiet.end();
  }
  return true;
}

export async function measureGuest(context: Context, strategies: readonly Strategy[]): Promise<void> {
  const parts = context.loads.map(({ part }) => part);
  if (parts.length === 0) return;
  const step = stepOf(context, parts);
  await forEachColumn(context, step, strategies, async (booted) => {
    return (await step('fill, protect and measure', () => measureColumn(context, booted))) ?? false;
  });
}
