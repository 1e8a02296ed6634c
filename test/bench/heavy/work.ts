// Measures the work rate of a program beside an echo client, and calibrates that rate.
import { setTimeout as sleep } from 'node:timers/promises';
import { ECHO_PORT, measureRequests } from '../loads.js';
import { repeated } from '../measures/benchmark.js';
import type { Settings } from '../settings.js';
import { summarize } from '../statistics.js';
import type { Work } from './outcome.js';
import type { Guest, Program } from './programs.js';

/** The engine needs this long to heat a pool of 2 GiB and to create its digests. */
export const WARM_UP_MS = 10_000;

const PAGES_PER_SECOND = 150_000;
const ECHO = { port: ECHO_PORT, connections: 1, request: 'x'.repeat(63), think_us: 2000 };
const EXTRA_ROUND = { rounds: 1, warm_up_ms: 0, measured_ms: 200 };
const PROBE_STEPS = 4000;

/** Returns the median reply time of each round. Only the first round has a warm-up. */
export function replyTimes_ms({ testbed, address }: Guest, settings: Settings): Promise<number[]> {
  return repeated(settings.rounds, async (round) => {
    const times = round === 0 ? settings : { ...settings, warm_up_ms: 0 };
    return (await measureRequests(testbed, times, { ...ECHO, address })).p50_us / 1000;
  });
}

/** Keeps the client running until `rounds` end, because the epochs would grow without its requests. */
async function replyTimesDuring_ms(
  guest: Guest,
  settings: Settings,
  rounds: Promise<unknown>,
): Promise<number[]> {
  const state = { hasEnded: false };
  void Promise.allSettled([rounds]).then(() => (state.hasEnded = true));
  const times_ms = await replyTimes_ms(guest, settings);
  while (!state.hasEnded) await replyTimes_ms(guest, { ...settings, ...EXTRA_ROUND });
  return times_ms;
}

/**
 * The rounds follow each other without a break, because the engine takes seconds to adapt to a load.
 * @param observe runs beside the rounds
 */
export async function measureWork<T>(
  guest: Guest,
  settings: Settings,
  { program, steps }: { readonly program: Program; readonly steps: number },
  observe?: (rounds: Promise<unknown>) => Promise<T>,
): Promise<{ work: Work; observed: T | undefined }> {
  const stop = await program.start(guest, steps);
  const warm = sleep(settings.warm_up_ms);
  const rounds = warm.then(() => program.counts(guest, settings));
  const tasks = [
    rounds,
    replyTimesDuring_ms(guest, settings, rounds),
    warm.then(() => observe?.(rounds)),
  ] as const;
  // After a failure, no client may remain to disturb the next load.
  await Promise.allSettled(tasks);
  await stop();
  const [counts, replies_ms, observed] = await Promise.all(tasks);
  const rates = counts.flatMap((from, round) => {
    const to = counts[round + 1];
    return to ? [((to.number - from.number) / (to.at_us - from.at_us)) * 1e6] : [];
  });
  return { work: { per_second: summarize(rates), reply_ms: summarize(replies_ms) }, observed };
}

/** Returns the steps that give the wanted rate, or 0 if the guest is too slow for it. */
export async function calibrate(
  guest: Guest,
  settings: Settings,
  program: Program,
  pages_per_second = PAGES_PER_SECOND,
): Promise<number> {
  if (!program.isCalibrated) return 0;
  const brief = { ...settings, rounds: 1, measured_ms: settings.measured_ms / 2 };
  const operation_s = async (steps: number): Promise<number> =>
    1 / (await measureWork(guest, brief, { program, steps })).work.per_second.median;
  const base_s = await operation_s(0);
  const wanted_s = 1 / pages_per_second - base_s;
  if (wanted_s <= 0) return 0;
  // The time is almost linear in the steps. The lower bound limits the effect of a disturbed probe.
  const corrected = async (steps: number, factor_max: number): Promise<number> =>
    Math.ceil((steps * wanted_s) / Math.max((await operation_s(steps)) - base_s, wanted_s / factor_max));
  return corrected(await corrected(PROBE_STEPS, 8), 2);
}
