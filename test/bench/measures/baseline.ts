// Measures initial sync throughput. Fills guest memory with unique pages, restarts the secondary and counts the bytes
// that it receives until the replica is complete.
import { waitFor } from '../../lab/wait-for.js';
import { parseBulk, sendCommands } from '../loads.js';
import type { Settings } from '../settings.js';
import type { Testbed } from '../testbed/testbed.js';
import { repeated, type GuestBenchmark } from './benchmark.js';

/** Leaves the rest of the guest's 1 GiB for its own programs. */
const FILL_MIB = 640;

/** Returns the rate of one plain TCP connection on the sync link, in GB/s. */
async function linkRate(testbed: Testbed, { warm_up_ms, measured_ms }: Settings): Promise<number> {
  const { child: sink } = await testbed.host('n2').start([testbed.program('sink')]);
  const send = [testbed.program('bulk'), '10.77.2.2', 'send', warm_up_ms, measured_ms, 1].map(String);
  const output = await waitFor('the sink to listen', () => testbed.host('n1').run(send), {
    timeout_ms: 20_000,
  });
  await sink;
  return parseBulk(JSON.parse(output)) / 1000;
}

export const baseline: GuestBenchmark = {
  name: 'baseline',
  title: 'initial sync of a 1 GiB guest',
  on: 'debian',
  async run({ testbed, pair }, settings, results) {
    const [filled] = await sendCommands(testbed, pair.address, [`fill ${FILL_MIB}`]);
    if (filled?.number !== FILL_MIB) throw new Error(`the guest failed to fill ${FILL_MIB} MiB of memory`);
    const rates = await repeated(settings.heavy_rounds, async () => {
      await pair.killSecondary();
      const host = testbed.host(pair.primary.host === 'n1' ? 'n2' : 'n1');
      const received = async (): Promise<number> =>
        Number(await host.run(['cat', '/sys/class/net/sync/statistics/rx_bytes']));
      const before = await received();
      const secondary = await pair.startSecondary();
      await pair.primary.reached('protected');
      const bytes = (await received()) - before;
      const times_ms = await secondary.stateTimes_ms();
      const elapsed_ms = (times_ms.get('InSync') ?? NaN) - (times_ms.get('Receiving') ?? NaN);
      return bytes / elapsed_ms / 1e6;
    });
    results.figure('baseline_gbps', results.record('initial sync', 'GB/s', rates).median);
    const link = await repeated(settings.heavy_rounds, () => linkRate(testbed, settings));
    results.figure('link_gbps', results.record('plain TCP on the sync link', 'GB/s', link).median);
  },
};
