// Compares the sequential reads of two protected guests: one has a replicated disk, and the other has a shared disk.
import { orderOf } from '../rounds.js';
import { ratios } from '../statistics.js';
import { createDisks } from '../testbed/disks.js';
import { COPIES, DISK, type Machine } from '../testbed/machine.js';
import { Pair } from '../testbed/pair.js';
import type { StandaloneBenchmark } from './benchmark.js';
import { fio } from './disks.js';

const SHARED: Machine = { ...DISK, name: 'rshared', number: 90 };
const REPLICATED: Machine = { ...COPIES, name: 'rcopies', number: 91 };
const JOB = 'sequential reads, 1 MiB';

export const diskReads: StandaloneBenchmark = {
  name: 'disk-reads',
  title: 'sequential reads of a replicated disk and of a shared disk',
  on: 'nothing',
  isLong: true,
  async run(testbed, settings, results) {
    const shared: number[] = [];
    const replicated: number[] = [];
    const guests: { readonly pair: Pair; readonly rates: number[] }[] = [];
    try {
      for (const machine of [SHARED, REPLICATED]) {
        await createDisks(testbed.run, machine);
        const pair = await Pair.boot(testbed, machine);
        guests.push({ pair, rates: machine === SHARED ? shared : replicated });
        // The first run of fio writes the file.
        await fio(testbed, settings, pair.address, JOB);
        await pair.protect();
        results.accel = (await pair.primary.status()).accel;
      }
      for (let round = 0; round < settings.rounds; round += 1) {
        for (const { pair, rates } of orderOf(guests, round))
          rates.push(await fio(testbed, settings, pair.address, JOB));
      }
    } finally {
      for (const { pair } of guests) await pair.end();
    }
    results.record(`${JOB}, shared disk`, 'MB/s', shared);
    results.over('… replicated disk, relative to the shared disk', 'MB/s', replicated, shared);
    results.figure('disk_read_replicated_ratio', ratios(replicated, shared).median);
  },
};
