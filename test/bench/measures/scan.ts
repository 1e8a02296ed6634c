// Measures the dirty-page scan of 16 GiB of mostly unmodified memory.
import { scanOf } from '../testbed/native.js';
import { repeated, type StandaloneBenchmark } from './benchmark.js';

export const scan: StandaloneBenchmark = {
  name: 'scan',
  title: 'dirty-page scan of 16 GiB, mostly cold',
  on: 'nothing',
  async run(testbed, settings, results) {
    const program = await scanOf(testbed, settings);
    try {
      const rounds = await repeated(settings.rounds, () => program.round());
      results.record(
        'scan of 16 GiB, 200 pages written: p99',
        'ms',
        rounds.map(({ whole }) => whole.p99_ms),
      );
      const found = results.record(
        'scan of 16 GiB, 200 pages written: p50',
        'ms',
        rounds.map(({ whole }) => whole.p50_ms),
      );
      results.figure('scan_16gib_ms', found.median);
    } finally {
      await program.end();
    }
  },
};
