// Redis with requests that are spread over 1 GiB of data, compared with the same requests for a few keys.
import { parseRedis } from '../loads.js';
import type { StandaloneBenchmark } from '../measures/benchmark.js';
import { alternate } from '../rounds.js';
import { ratios } from '../statistics.js';
import { DEBIAN } from '../testbed/machine.js';
import { withFixture } from './guests.js';

const [FEW_KEYS, MANY_KEYS] = [256, 2 ** 18];
/** Each value fills a page. More keys would take minutes to create under TCG. */
const VALUE_BYTES = 4000;
const TIMEOUT_MS = 600_000;
/** Creates the keys that redis-benchmark uses. */
const FILL = `local value = string.rep('x', ${VALUE_BYTES})
  for key = 0, ${MANY_KEYS - 1} do redis.call('SET', string.format('key:%012d', key), value) end
  return redis.call('DBSIZE')`;

export const largeRedis: StandaloneBenchmark = {
  name: 'large-redis',
  title: 'Redis with 1 GiB of data',
  on: 'nothing',
  async run(testbed, settings, results) {
    const run = (command: readonly (string | number)[]) =>
      testbed.client.run(command.map(String), { timeout_ms: TIMEOUT_MS });
    const rates = async (address: string, keys: number) => {
      const load = ['-t', 'set,get', '-d', VALUE_BYTES, '-c', 16, '-r', keys, '-n', settings.redis_requests];
      return parseRedis(await run(['redis-benchmark', '-h', address, ...load, '--csv']));
    };
    await withFixture(testbed, { ...DEBIAN, memory_mib: 2048 }, results, async ({ subjects }) => {
      await alternate(1, subjects, async ({ address }) => {
        const keys = await run(['redis-cli', '-h', address, 'EVAL', FILL, 0]);
        if (Number(keys) !== MANY_KEYS) throw new Error(`failed to fill Redis: ${keys}`);
        await rates(address, MANY_KEYS);
      });
      const found = await alternate(settings.rounds, subjects, async ({ address }) => [
        await rates(address, FEW_KEYS),
        await rates(address, MANY_KEYS),
      ]);
      const medians = ['SET', 'GET'].map((kind) => {
        const [few = [], many = []] = ['1 MiB', '1 GiB'].map((size, set) => {
          const of = (name: string) => (found.get(name) ?? []).map((round) => round[set]?.get(kind) ?? NaN);
          results.compared(
            `redis ${kind}, ${size}`,
            'requests/s',
            new Map([...found.keys()].map((name) => [name, of(name)])),
          );
          return of('guarded').map((rate, round) => rate / (of('plain')[round] ?? NaN));
        });
        results.over(`redis ${kind} ratio, 1 GiB against 1 MiB`, '× unprotected', many, few);
        return ratios(many, few).median;
      });
      results.figure('large_redis_ratio', Math.min(...medians));
    });
  },
};
