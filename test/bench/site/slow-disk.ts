// A shared disk whose flush takes 5 ms: how long a busy writer stalls other clients, and the cost for a database.
import { setTimeout as sleep } from 'node:timers/promises';
import { compile } from '../load/compile.js';
import { SERVICE_PORT, measureRequests } from '../loads.js';
import type { StandaloneBenchmark } from '../measures/benchmark.js';
import { pgbench } from '../measures/disks.js';
import { inGuest } from '../testbed/guest-shell.js';
import { alternate } from '../rounds.js';
import type { Settings } from '../settings.js';
import { DISK } from '../testbed/machine.js';
import type { Testbed } from '../testbed/testbed.js';
import { preparePgbench, remotePgbench } from '../versus/pgbench.js';
import { withFixture } from './guests.js';

const WRITER = 'dd if=/dev/zero of=/var/lib/flushed bs=4k count=4000 oflag=direct,dsync conv=notrunc';
const WRITER_START_MS = 500;
/** A stall must fit into the measurement. */
const MEASURED_MIN_MS = 2000;

/** Returns the longest wait of a client that does not use the disk, while another process writes and flushes in a loop. */
async function longestStall_ms(testbed: Testbed, settings: Settings, address: string): Promise<number> {
  await inGuest(testbed, address, `(while ${WRITER}; do :; done) >/dev/null 2>&1 </dev/null &\n:`, 0);
  await sleep(WRITER_START_MS);
  const times = { ...settings, measured_ms: Math.max(settings.measured_ms, MEASURED_MIN_MS) };
  const load = { address, port: SERVICE_PORT, connections: 1, request: 'pages 0', think_us: 1000 };
  const { max_us } = await measureRequests(testbed, times, load);
  const stop = 'for p in /proc/[0-9]*; do read c <$p/comm; [ "$c" != dd ] || kill ${p#/proc/}; done';
  await inGuest(testbed, address, stop, 0);
  return max_us / 1000;
}

export const slowDisk: StandaloneBenchmark = {
  name: 'slow-disk',
  title: 'a disk with flushes of 5 ms',
  on: 'nothing',
  async run(testbed, settings, results) {
    const preload = await compile('slow-flush', testbed.run, ['-shared', '-fPIC']);
    await withFixture(testbed, { ...DISK, preload }, results, async ({ subjects }) => {
      const measure = async (what: string, unit: string, load: typeof pgbench): Promise<number> => {
        const found = await alternate(settings.rounds, subjects, ({ address }) =>
          load(testbed, settings, address),
        );
        return results.compared(what, unit, found).median;
      };
      results.figure(
        'flush_stall_ratio',
        await measure('longest stall beside a writer', 'ms', longestStall_ms),
      );
      await alternate(1, subjects, ({ address }) => preparePgbench(testbed, address));
      results.figure(
        'slow_disk_pgbench_ratio',
        await measure('pgbench, 4 clients in the guest', 'transactions/s', pgbench),
      );
      await measure('pgbench, 4 clients on the network', 'transactions/s', remotePgbench);
    });
  },
};
