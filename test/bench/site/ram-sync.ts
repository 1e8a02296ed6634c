// Full syncs and resyncs of a guest of 4 GiB: their durations, their CPU time, and what a Redis client sees meanwhile.
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import type { StandaloneBenchmark } from '../measures/benchmark.js';
import { ratios, summarize } from '../statistics.js';
import { DEBIAN } from '../testbed/machine.js';
import type { Pair } from '../testbed/pair.js';
import type { Testbed } from '../testbed/testbed.js';
import { withPair } from './guests.js';
import { serviceDuring, type Period } from './service.js';

const MEMORY_GIB = 4;
const STALL_MS = 2000;
const PROTECTED_MS = 5000;
const FILL_TIMEOUT_MS = 600_000;
/** Stores 3.2 GiB. The random value is longer than a frame, so that no codec can compress its copies. */
const FILL = `head -c 4000000 /dev/urandom | redis-cli -h "$0" -x SET seed
  for key in $(seq 850); do echo COPY seed $key; done | redis-cli -h "$0"`;
/** 16 clients increment a counter. A further one logs the counter every 10 ms, until its standard input ends. */
const LOAD = `redis-benchmark -h "$0" -c 16 -n 2000000000 INCR requests >/dev/null </dev/null &
  exec 3<>"/dev/tcp/$0/6379"
  while echo INCRBY requests 0 >&3 && read -r -u3 count; do
    echo "$EPOCHREALTIME \${count//[!0-9]/}"
    read -r -t 0.01; (($? > 128)) || break
  done >"$1"
  kill $!`;

interface Sync extends Period {
  readonly cpu_s: { readonly primary: number; readonly secondary: number };
}

async function protectedAt_ms({ primary }: Pair): Promise<number> {
  await primary.reached('protected');
  return (await primary.stateTimes_ms()).get('Protected') ?? NaN;
}

/** Gives an unprotected guest a new secondary. The CPU time leaves out the allocation of its RAM. */
async function fullSync(pair: Pair): Promise<Sync> {
  const engines = [pair.primary, await pair.startSecondary()];
  const cpu_s = () => Promise.all(engines.map(async (engine) => (await engine.usage()).cpu_seconds));
  await pair.primary.reached('syncing');
  const before = await cpu_s();
  const to_ms = await protectedAt_ms(pair);
  const [primary = NaN, secondary = NaN] = (await cpu_s()).map((now, index) => now - (before[index] ?? NaN));
  const from_ms = (await pair.primary.stateTimes_ms()).get('Syncing') ?? NaN;
  return { from_ms, to_ms, cpu_s: { primary, secondary } };
}

async function endProtection(pair: Pair): Promise<void> {
  await pair.killSecondary();
  await pair.runUnprotected();
}

/** Stalls the secondary. The primary gives it up meanwhile, as it does with a witness. */
async function resync(pair: Pair): Promise<Period> {
  await pair.secondary.signal('STOP');
  await Promise.all([sleep(STALL_MS), pair.runUnprotected()]);
  const from_ms = Date.now();
  await pair.secondary.signal('CONT');
  return { from_ms, to_ms: await protectedAt_ms(pair) };
}

async function repeat<T>(count: number, round: () => Promise<T>): Promise<T[]> {
  const found: T[] = [];
  while (found.length < count) found.push(await round());
  return found;
}

/** Runs rounds of a full sync, a protected period and a resync under load. */
async function underLoad(testbed: Testbed, pair: Pair, count: number) {
  const file = join(testbed.run, 'redis-samples');
  const { child } = await testbed.client.start(['bash', '-c', LOAD, pair.address, file]);
  const rounds = await repeat(count, async () => {
    const full = await fullSync(pair);
    await sleep(PROTECTED_MS);
    const steady = { from_ms: full.to_ms, to_ms: Date.now() };
    // Otherwise the next stall would overlap that period, and lower its rate.
    await sleep(STALL_MS);
    const short = await resync(pair);
    await sleep(STALL_MS);
    await endProtection(pair);
    return { full, steady, short };
  }).finally(() => child.stdin.end());
  await child;
  return { rounds, log: await readFile(file, 'utf8') };
}

const durations = (periods: readonly Period[]) => periods.map(({ from_ms, to_ms }) => to_ms - from_ms);

export const ramSync: StandaloneBenchmark = {
  name: 'ram-sync',
  title: 'full syncs and resyncs of a guest of 4 GiB',
  on: 'nothing',
  async run(testbed, { disk_rounds: count }, results) {
    await withPair(testbed, { ...DEBIAN, memory_mib: MEMORY_GIB * 1024 }, results, async (pair) => {
      const withoutLoad = async (kind: string) => {
        const syncs = await repeat(count, () => fullSync(pair).finally(() => endProtection(pair)));
        results.record(`full sync, ${kind}`, 'ms', durations(syncs));
        for (const side of ['primary', 'secondary'] as const) {
          const per_gib = syncs.map(({ cpu_s }) => cpu_s[side] / MEMORY_GIB);
          results.record(`CPU time of the ${side}, ${kind}`, 's/GiB', per_gib);
        }
        return summarize(durations(syncs)).median;
      };
      const idle_ms = await withoutLoad('freshly booted');
      await testbed.client.run(['bash', '-ec', FILL, pair.address], { timeout_ms: FILL_TIMEOUT_MS });
      results.figure('idle_sync_ratio', idle_ms / (await withoutLoad('filled')));

      const { rounds, log } = await underLoad(testbed, pair, count);
      const [full, steady, short] = (
        [
          ['full', 'full sync under load'],
          ['steady', 'protected'],
          ['short', 'resync under load'],
        ] as const
      ).map(([key, kind]) => {
        const periods = rounds.map((round) => round[key]);
        const services = periods.map((period) => serviceDuring(log, period));
        const rates = services.map(({ per_second }) => per_second);
        if (key !== 'steady') results.record(kind, 'ms', durations(periods));
        results.record(`Redis, ${kind}`, 'requests/s', rates);
        results.record(
          `longest stall, ${kind}`,
          'ms',
          services.map(({ stall_ms }) => stall_ms),
        );
        return { rates, times_ms: durations(periods) };
      });
      if (!full || !steady || !short) return;
      results.figure('resync_time_ratio', ratios(short.times_ms, full.times_ms).median);
      results.figure('sync_service_ratio', ratios(full.rates, steady.rates).median);
    });
  },
};
