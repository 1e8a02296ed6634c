// Measures a CPU-bound guest with an idle network.
import { compute } from '../loads.js';
import { alternate } from '../rounds.js';
import type { GuestBenchmark } from './benchmark.js';

export const cpu: GuestBenchmark = {
  name: 'cpu',
  title: 'CPU load with an idle network',
  on: 'small',
  async run({ testbed, subjects }, settings, results) {
    const found = await alternate(settings.rounds, subjects, ({ address }) =>
      compute(testbed, settings, address),
    );
    results.figure('cpu_ratio', results.compared('CPU load, idle network', 'rounds/s', found).median);
  },
};
