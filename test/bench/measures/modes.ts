// Compares the `adaptive` sync mode, which batches output, with `event`, which checkpoints on each output.
import { ECHO_PORT, measureRequests, bulk, http, redis } from '../loads.js';
import { alternate, type Subject } from '../rounds.js';
import type { Settings } from '../settings.js';
import type { Fixture } from '../fixture.js';
import type { Results } from '../report/results.js';
import { ECHO_CONNECTIONS, ECHO_REQUEST, connectionsOf } from './echo.js';
import type { GuestBenchmark } from './benchmark.js';

const MODES = ['event', 'adaptive'] as const;

/** Runs a workload in each mode in alternating rounds, then restores the previous tuning. */
async function inModes<T>(
  { pair }: Fixture,
  settings: Settings,
  load: (address: string) => Promise<T>,
): Promise<ReadonlyMap<string, T[]>> {
  const { control } = pair.primary;
  const before = (await control.status()).tuning;
  const subjects: Subject[] = MODES.map((sync_mode) => ({
    name: sync_mode,
    address: pair.address,
    resume: async () => {
      await control.configure({ sync_mode });
    },
    pause: () => Promise.resolve(),
    restartIfStalled: () => Promise.resolve(false),
  }));
  try {
    return await alternate(settings.rounds, subjects, ({ address }) => load(address));
  } finally {
    await control.configure(before);
  }
}

function pick<T>(found: ReadonlyMap<string, T[]>, value: (one: T) => number): ReadonlyMap<string, number[]> {
  return new Map([...found].map(([mode, rounds]) => [mode, rounds.map(value)]));
}

function note(
  results: Results,
  what: string,
  unit: string,
  found: ReadonlyMap<string, readonly number[]>,
): void {
  const [event = [], adaptive = []] = MODES.map((mode) => found.get(mode));
  results.over(`adaptive over event: ${what}`, unit, adaptive, event);
}

export const modes: GuestBenchmark = {
  name: 'modes',
  title: 'adaptive and event, echo',
  on: 'small',
  onlyByName: true,
  async run(fixture, settings, results) {
    for (const connections of ECHO_CONNECTIONS) {
      const found = await inModes(fixture, settings, (address) =>
        measureRequests(fixture.testbed, settings, {
          address,
          port: ECHO_PORT,
          connections,
          request: ECHO_REQUEST,
        }),
      );
      const what = connectionsOf(connections);
      note(
        results,
        what,
        'replies/s',
        pick(found, (one) => one.per_second),
      );
    }
  },
};

export const servicesInModes: GuestBenchmark = {
  name: 'modes-services',
  title: 'adaptive and event, services',
  on: 'debian',
  onlyByName: true,
  async run(fixture, settings, results) {
    const { testbed } = fixture;
    for (const way of ['send', 'receive'] as const) {
      const found = await inModes(fixture, settings, (address) => bulk(testbed, settings, address, way));
      note(results, `bulk, client ${way}s`, 'MB/s', found);
    }
    const requests = await inModes(fixture, settings, (address) => http(testbed, settings, address));
    note(results, 'HTTP, 16 connections', 'requests/s', requests);
    const commands = await inModes(fixture, settings, (address) => redis(testbed, settings, address));
    for (const kind of ['SET', 'GET']) {
      const rates = pick(commands, (one) => one.get(kind) ?? NaN);
      note(results, `redis ${kind}, 16 connections`, 'requests/s', rates);
    }
  },
};
