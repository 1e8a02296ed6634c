// Measures throughput with a fixed 20 ms checkpoint interval. This mode delays output by design, so the workloads use
// enough concurrency to hide the latency.
import { bulk, compute, http, redis, type Concurrency } from '../loads.js';
import { alternate } from '../rounds.js';
import type { Results } from '../report/results.js';
import type { FieldName } from '../report/fields.js';
import type { Settings } from '../settings.js';
import type { Fixture } from '../fixture.js';
import type { GuestBenchmark } from './benchmark.js';

const INTERVAL_MS = 20;
const WHAT = `every ${INTERVAL_MS} ms`;
/** More requests than the unprotected guest serves in one epoch plus the release round trip. */
const WIDE_HTTP: Concurrency = { connections: 256, outstanding: 1 };
const WIDE_REDIS: Concurrency = { connections: 64, outstanding: 32 };
/** With buffered output, a single connection would spend seconds in TCP slow start. */
const WIDE_BULK = 16;
/** With pipelining, redis-benchmark needs more requests to run for the same time. */
const MORE_REQUESTS = 4;

/** Runs `work` in interval mode, then restores the previous tuning. */
async function atInterval({ pair }: Fixture, work: () => Promise<void>): Promise<void> {
  const { control } = pair.primary;
  const before = (await control.status()).tuning;
  await control.configure({ sync_mode: 'interval', interval_ms: INTERVAL_MS });
  try {
    await work();
  } finally {
    await control.configure(before);
  }
}

export const interval: GuestBenchmark = {
  name: 'interval',
  title: `CPU load, a checkpoint ${WHAT}`,
  on: 'small',
  run: (fixture, settings, results) =>
    atInterval(fixture, async () => {
      const found = await alternate(settings.rounds, [fixture.plain, fixture.guarded], ({ address }) =>
        compute(fixture.testbed, settings, address),
      );
      const { median } = results.compared(`${WHAT}: CPU load`, 'rounds/s', found);
      results.figure('interval20_cpu_ratio', median);
    }),
};

/** Runs a workload on both guests and returns the protected/unprotected ratio of each rate. */
async function ratiosOf(
  { testbed, plain, guarded }: Fixture,
  settings: Settings,
  results: Results,
  unit: string,
  load: (testbed: Fixture['testbed'], address: string) => Promise<ReadonlyMap<string, number>>,
): Promise<number[]> {
  const found = await alternate(settings.rounds, [plain, guarded], ({ address }) => load(testbed, address));
  const names = [...(found.get('plain')?.[0]?.keys() ?? [])];
  return names.map((name) => {
    const rates = [...found].map(
      ([subject, rounds]) => [subject, rounds.map((one) => one.get(name) ?? NaN)] as const,
    );
    return results.compared(`${WHAT}: ${name}`, unit, new Map(rates)).median;
  });
}

export const intervalServices: GuestBenchmark = {
  name: 'interval-services',
  title: `services, a checkpoint ${WHAT}`,
  on: 'debian',
  isLong: true,
  run: (fixture, settings, results) =>
    atInterval(fixture, async () => {
      const worst = (name: FieldName, ratios: readonly number[]): void => {
        results.figure(name, Math.min(...ratios));
      };
      const { connections } = WIDE_HTTP;
      const requests = async (
        testbed: Fixture['testbed'],
        address: string,
      ): Promise<ReadonlyMap<string, number>> =>
        new Map([[`HTTP, ${connections} connections`, await http(testbed, settings, address, WIDE_HTTP)]]);
      worst('interval20_http_ratio', await ratiosOf(fixture, settings, results, 'requests/s', requests));

      const more = { ...settings, redis_requests: settings.redis_requests * MORE_REQUESTS };
      const commands = async (
        testbed: Fixture['testbed'],
        address: string,
      ): Promise<ReadonlyMap<string, number>> => {
        const rates = await redis(testbed, more, address, WIDE_REDIS);
        const concurrency = `${WIDE_REDIS.connections} connections, pipeline ${WIDE_REDIS.outstanding}`;
        return new Map([...rates].map(([kind, rate]) => [`redis ${kind}, ${concurrency}`, rate]));
      };
      worst('interval20_redis_ratio', await ratiosOf(fixture, settings, results, 'requests/s', commands));

      const transfers = async (
        testbed: Fixture['testbed'],
        address: string,
      ): Promise<ReadonlyMap<string, number>> => {
        const rates = new Map<string, number>();
        for (const way of ['send', 'receive'] as const)
          rates.set(
            `bulk, ${WIDE_BULK} connections, client ${way}s`,
            await bulk(testbed, settings, address, way, WIDE_BULK),
          );
        return rates;
      };
      worst('interval20_bulk_ratio', await ratiosOf(fixture, settings, results, 'MB/s', transfers));
    }),
};
