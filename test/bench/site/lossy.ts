// The echo rate of one connection while the sync link loses 1% of its packets in both directions.
import { dropPackets, segmentPackets } from '../../lab/sickness.js';
import { ECHO_PORT, measureRequests, type RequestStats } from '../loads.js';
import type { StandaloneBenchmark } from '../measures/benchmark.js';
import { orderOf } from '../rounds.js';
import { SMALL, type Machine } from '../testbed/machine.js';
import { withPair } from './guests.js';

const LOSS_PERCENT = 1;
const LOSSY: Machine = { ...SMALL, name: 'lossy', number: 71 };
const CLIENT = { port: ECHO_PORT, connections: 1, request: 'ping' };

export const lossy: StandaloneBenchmark = {
  name: 'lossy',
  title: 'a sync link that loses 1% of its packets',
  on: 'nothing',
  async run(testbed, settings, results) {
    const hosts = ['n1', 'n2'].map((name) => testbed.host(name));
    const times = { ...settings, measured_ms: Math.max(settings.measured_ms, 4000) };
    const found = new Map<number, RequestStats[]>([0, LOSS_PERCENT].map((percent) => [percent, []]));
    await Promise.all(hosts.map((host) => segmentPackets(host, 'sync')));
    try {
      await withPair(testbed, LOSSY, results, async (pair) => {
        await pair.protect();
        for (let round = 0; round < settings.rounds; round += 1) {
          for (const [percent, list] of orderOf([...found], round)) {
            const cures = await Promise.all(hosts.map((host) => dropPackets(host, 'sync', percent)));
            const measuring = measureRequests(testbed, times, { ...CLIENT, address: pair.address });
            list.push(await measuring.finally(() => Promise.all(cures.map((cure) => cure()))));
          }
        }
      });
    } finally {
      await Promise.all(hosts.map((host) => segmentPackets(host, 'sync', false)));
    }
    for (const [percent, list] of found) {
      results.record(
        `echo, ${percent}% loss`,
        'requests/s',
        list.map(({ per_second }) => per_second),
      );
      results.record(
        `99th percentile, ${percent}% loss`,
        'ms',
        list.map(({ p99_us }) => p99_us / 1000),
      );
    }
    const [clean = [], losing = []] = found.values();
    const ratios = losing.map(({ per_second }, round) => per_second / (clean[round]?.per_second ?? NaN));
    results.figure('lossy_rate_ratio', results.record('echo with loss', '× without', ratios).median);
  },
};
