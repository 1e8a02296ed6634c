// Runs the loads of a guest unprotected, under COLO and under Kemari.
import { messagesOf } from '../runner.js';
import type { Pair } from '../testbed/pair.js';
import type { Testbed } from '../testbed/testbed.js';
import { ColoGuest } from '../versus/colo.js';
import { shapeSyncLink, unshapeSyncLink } from '../versus/sync-link.js';
import { costDuring, total_us } from './cost.js';
import type { HeavyGuest, Load } from './guests.js';
import type { Work } from './outcome.js';
import type { Program } from './programs.js';
import type { Strategy } from './selection.js';
import { withUnprotected, type Stage } from './turns.js';
import { WARM_UP_MS, calibrate, measureWork, replyTimes_ms } from './work.js';

/** A checkpoint of COLO can take seconds. */
const COLO_ROUND_MS = 5000;

interface Calibrated {
  readonly steps: number;
  readonly unprotected: Work;
}
export type CalibratedLoad = Load & Calibrated;

export interface Context extends HeavyGuest, Stage {
  /** The programs that this run has calibrated. */
  readonly calibrated: Map<Program, Calibrated>;
}

export async function onLink<T>(
  testbed: Testbed,
  { hasSlowLink }: Pick<Load, 'hasSlowLink'>,
  measure: () => Promise<T>,
): Promise<T> {
  if (!hasSlowLink) return measure();
  await shapeSyncLink(testbed);
  return measure().finally(() => unshapeSyncLink(testbed));
}

/** @param like the process id of the QEMU whose command line the guest uses */
export async function runUnprotected(context: Context, like: number): Promise<CalibratedLoad[]> {
  const { settings, loads, calibrated, runner } = context;
  const unknown = new Set(loads.map(({ program }) => program).filter((program) => !calibrated.has(program)));
  if (unknown.size > 0) {
    await withUnprotected(context, like, async (guest) => {
      for (const program of unknown) {
        const steps = await calibrate(guest, settings, program);
        const { work } = await measureWork(guest, settings, { program, steps });
        calibrated.set(program, { steps, unprotected: work });
      }
    });
  }
  return loads.flatMap((load) => {
    const found = calibrated.get(load.program);
    if (!found) return [];
    runner.results.heavy.push({ part: load.part, column: 'unprotected', work: found.unprotected });
    return [{ ...load, ...found }];
  });
}

/** A failure of COLO is a result. COLO then starts again for the next load. */
export async function runColo(
  context: Context,
  like: number,
  loads: readonly CalibratedLoad[],
): Promise<void> {
  const { testbed, machine, prepare, runner } = context;
  const colo = new ColoGuest(testbed, { machine, like, prepare: (address) => prepare({ testbed, address }) });
  const guest = { testbed, address: colo.address };
  const settings = { ...context.settings, warm_up_ms: COLO_ROUND_MS, measured_ms: COLO_ROUND_MS };
  for (const load of loads.filter(({ part }) => part !== 'heavy-serial' && part !== 'heavy-off')) {
    const { part } = load;
    await runner.make({ name: part, title: `${part}, qemu-colo` }, async ({ heavy }) => {
      try {
        if (!colo.isStarted) await colo.start();
        const { work } = await onLink(testbed, load, () => measureWork(guest, settings, load));
        await colo.assertProtected();
        heavy.push({ part, column: 'qemu-colo', work });
      } catch (error) {
        heavy.push({
          part,
          column: 'qemu-colo',
          error: [messagesOf(error), ...(await colo.lastMessages())].join('; '),
        });
        await colo.end();
      }
    });
  }
  await colo.end();
}

/** Prepares and protects the guest. Returns its reply time without a load. */
export async function protect(context: Context, pair: Pair, column: Strategy): Promise<number> {
  const { testbed, settings, machine, runner } = context;
  const guest = { testbed, address: pair.address };
  await context.prepare(guest);
  await pair.protect();
  const times_ms = await replyTimes_ms(guest, { ...settings, measured_ms: settings.measured_ms / 4 });
  return runner.results.record(`reply of the quiet ${machine.name} guest, ${column}`, 'ms', times_ms).median;
}

export async function runProtected(
  { testbed, settings, machine, runner, epochs = [] }: Context,
  { pair, column, quiet_ms }: { readonly pair: Pair; readonly column: Strategy; readonly quiet_ms: number },
  loads: readonly CalibratedLoad[],
): Promise<void> {
  const guest = { testbed, address: pair.address };
  const times = { ...settings, warm_up_ms: WARM_UP_MS };
  const off = loads.find(({ part }) => part === 'heavy-off');
  for (const load of loads.filter((one) => one !== off)) {
    const { part, unprotected } = load;
    const title = `${part}, ${column}`;
    await runner.make({ name: part, title }, async (results) => {
      const { work, observed } = await onLink(testbed, load, () =>
        measureWork(guest, times, load, (rounds) => costDuring(testbed, pair, () => rounds)),
      );
      if (!observed) return;
      const { window, cost } = observed;
      results.load(title, [window]);
      const figure =
        part === 'heavy-serial'
          ? results.record(title, '× engine', [total_us(cost.primary.slice(0, 1)) / total_us(cost.primary)])
              .median
          : work.per_second.median / unprotected.per_second.median;
      results.heavy.push({ part, column, work, cost, figure, reply_ratio: work.reply_ms.median / quiet_ms });
    });
  }
  for (const { part, measure } of epochs) {
    const label = `${part}, ${column}`;
    await runner.make({ name: part, title: label }, async (results) => {
      const found = await measure({ testbed, machine, pair, results, label, rounds: settings.rounds });
      results.heavy.push({ part, column, ...found });
    });
  }
  if (!off) return;
  // This part ends the protection, so it comes last.
  await runner.make({ name: off.part, title: `${off.part}, ${column}` }, async ({ heavy }) => {
    // The tracker must first adapt to the load, as it has when an operator turns the protection off.
    await measureWork(guest, { ...times, rounds: 1 }, off);
    await pair.turnOff();
    const { work } = await measureWork(guest, times, off);
    const { state } = await pair.primary.status();
    if (state !== 'solo') throw new Error(`the guest is ${state} after the load, not solo`);
    heavy.push({
      part: off.part,
      column,
      work,
      figure: work.per_second.median / off.unprotected.per_second.median,
    });
  });
}
