// The latency that a sync link with a round trip of 4 ms adds for clients that do not wait for each other.
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { compile } from '../load/compile.js';
import { ECHO_PORT, measureRequests } from '../loads.js';
import type { StandaloneBenchmark } from '../measures/benchmark.js';
import { orderOf } from '../rounds.js';
import { SMALL, portOf, type Machine } from '../testbed/machine.js';
import { withPair } from './guests.js';

const ROUND_TRIP_US = 4000;
const PROXY_PORT = 7899;
/** The proxy reads its delay twice a second. */
const SETTLE_MS = 600;
const DISTANT: Machine = { ...SMALL, name: 'distant', number: 70, proxy_port: PROXY_PORT };
/** About 300 requests per second, so most of them arrive while a checkpoint is in flight. */
const CLIENTS = { port: ECHO_PORT, connections: 16, request: 'ping', think_us: 50_000 };

export const distant: StandaloneBenchmark = {
  name: 'distant',
  title: 'a sync link with a round trip of 4 ms',
  on: 'nothing',
  async run(testbed, settings, results) {
    const [program, file] = [await compile('delay', testbed.run), join(testbed.run, 'delay-us')];
    await writeFile(file, '0');
    const times = { ...settings, measured_ms: Math.max(settings.measured_ms, 2000) };
    const medians_ms = new Map<number, number[]>([0, ROUND_TRIP_US].map((us) => [us, []]));
    await withPair(testbed, DISTANT, results, async (pair) => {
      await pair.startSecondary();
      // The proxy exits with the testbed.
      await testbed.host('n1').start([program, PROXY_PORT, '10.77.2.2', portOf(DISTANT), file].map(String));
      await pair.primary.reached('protected');
      for (let round = 0; round < settings.rounds; round += 1) {
        for (const [round_trip_us, found] of orderOf([...medians_ms], round)) {
          await writeFile(file, String(round_trip_us / 2));
          await sleep(SETTLE_MS);
          found.push(
            (await measureRequests(testbed, times, { ...CLIENTS, address: pair.address })).p50_us / 1000,
          );
        }
      }
    });
    const [near = [], far = []] = medians_ms.values();
    results.record('median latency, direct link', 'ms', near);
    results.record('median latency, 4 ms link', 'ms', far);
    const added = far.map((ms, round) => ((ms - (near[round] ?? NaN)) * 1000) / ROUND_TRIP_US);
    results.figure('distant_latency_ratio', results.record('added latency', '× round trip', added).median);
  },
};
