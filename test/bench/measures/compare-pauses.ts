// Compares the checkpoint pauses of two protected guests under a load that dirties as few pages as possible.
import { SERVICE_PORT, measureRequests } from '../loads.js';
import { pausesOf } from '../report/checkpoints.js';
import { orderOf } from '../rounds.js';
import { ratios } from '../statistics.js';
import type { Machine } from '../testbed/machine.js';
import { Pair, type Window } from '../testbed/pair.js';
import type { StandaloneBenchmark } from './benchmark.js';

interface Variant {
  readonly label: string;
  readonly machine: Machine;
}

/** Returns the median ratio of the second guest's pause to the first guest's. */
export async function comparePauses(
  title: string,
  variants: readonly [Variant, Variant],
  ...[testbed, settings, results]: Parameters<StandaloneBenchmark['run']>
): Promise<number> {
  const guests: { label: string; pair: Pair; windows: Window[] }[] = [];
  try {
    for (const { label, machine } of variants) {
      const pair = await Pair.boot(testbed, machine);
      guests.push({ label, pair, windows: [] });
      await pair.protect();
      results.accel = (await pair.primary.status()).accel;
    }
    for (let round = 0; round < settings.rounds; round += 1) {
      for (const { pair, windows } of orderOf(guests, round)) {
        const load = { address: pair.address, port: SERVICE_PORT, connections: 1, request: 'pages 0' };
        windows.push((await pair.during(() => measureRequests(testbed, settings, load))).window);
      }
    }
  } finally {
    for (const { pair } of guests) await pair.end();
  }
  for (const { label, windows } of guests) results.load(label, windows);
  const [first = [], second = []] = guests.map(({ windows }) =>
    windows.map((window) => pausesOf(window).whole.p50_ms),
  );
  results.over(title, 'ms', second, first);
  return ratios(second, first).median;
}
