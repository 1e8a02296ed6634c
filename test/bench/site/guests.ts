// Runs a benchmark on its own guests, and ends them whatever the outcome.
import { Fixture } from '../fixture.js';
import type { Results } from '../report/results.js';
import type { Machine } from '../testbed/machine.js';
import { Pair } from '../testbed/pair.js';
import type { Testbed } from '../testbed/testbed.js';

/** Provides a protected and an unprotected guest. */
export async function withFixture(
  testbed: Testbed,
  machine: Machine,
  results: Results,
  work: (fixture: Fixture) => Promise<void>,
): Promise<void> {
  const fixture = await Fixture.set(testbed, machine, {
    sync_mode: undefined,
    withSolo: false,
    say: console.error,
  });
  try {
    results.accel = (await fixture.pair.primary.status()).accel;
    await work(fixture);
  } finally {
    await fixture.clear();
  }
}

/** Provides a guest that has no replica yet. */
export async function withPair<T>(
  testbed: Testbed,
  machine: Machine,
  results: Results,
  work: (pair: Pair) => Promise<T>,
): Promise<T> {
  const pair = await Pair.boot(testbed, machine);
  try {
    results.accel = (await pair.primary.status()).accel;
    return await work(pair);
  } finally {
    await pair.end();
  }
}

/** Gives the guest a replica, and returns the duration of the initial sync. */
export async function syncTime_ms(pair: Pair): Promise<number> {
  await pair.protect();
  const times = await pair.primary.stateTimes_ms();
  return (times.get('Protected') ?? NaN) - (times.get('Syncing') ?? NaN);
}
