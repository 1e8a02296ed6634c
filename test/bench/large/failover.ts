// Ends a benchmark of a large guest with a failover, which checks the replica under that load.
import { waitFor } from '../../lab/wait-for.js';
import type { Guest, Program } from '../heavy/programs.js';
import type { Settings } from '../settings.js';
import type { Pair } from '../testbed/pair.js';

const SCRUB_TIMEOUT_MS = 600_000;

/** The load must rest, because the scrub skips the pages that the next checkpoint replaces. */
async function compareAllRam({ primary }: Pair): Promise<void> {
  await primary.control.scrub(0);
  const hasEnded = async (): Promise<boolean> => (await primary.status()).scrub?.commanded === false;
  await waitFor('the end of the scrub', hasEnded, { timeout_ms: SCRUB_TIMEOUT_MS, interval_ms: 200 });
  const { ram_mismatches } = await primary.status();
  if (ram_mismatches !== 0) throw new Error(`the scrub found ${ram_mismatches} wrong pages in the replica`);
}

/** @throws if the replica's RAM differs, or if the load does not continue on the secondary */
export async function failOverUnderLoad(
  pair: Pair,
  guest: Guest,
  settings: Settings,
  { program, steps }: { readonly program: Program; readonly steps: number },
): Promise<void> {
  await compareAllRam(pair);
  const stop = await program.start(guest, steps);
  try {
    const before = (await program.counts(guest, { ...settings, rounds: 2 })).at(-1)?.number ?? NaN;
    await pair.loseHost();
    await pair.failOver();
    const counts = (await program.counts(guest, { ...settings, rounds: 4 })).map(({ number }) => number);
    const [first = NaN, last = NaN] = [counts[0], counts.at(-1)];
    if (!(before <= first && first < last))
      throw new Error(`the load's counter was ${before} before the failover, and then ${counts.join(', ')}`);
  } finally {
    await stop();
  }
}
