// The time to protect a guest whose replicated disk holds 64 MiB, on a disk of 1 GiB and on one of 200 GiB.
import { rm } from 'node:fs/promises';
import { join } from 'node:path';
import { execa } from 'execa';
import type { StandaloneBenchmark } from '../measures/benchmark.js';
import type { Results } from '../report/results.js';
import { orderOf } from '../rounds.js';
import { ratios } from '../statistics.js';
import { SMALL, diskOf, type Machine } from '../testbed/machine.js';
import type { Testbed } from '../testbed/testbed.js';
import { syncTime_ms, withPair } from './guests.js';

/** The data lies in pieces of 1 MiB that are spread over the disk. */
const PIECES = 64;
const SIZES_GIB = [1, 200] as const;

async function timeToProtect_ms(
  testbed: Testbed,
  results: Results,
  format: 'raw' | 'qcow2',
  gib: number,
): Promise<number> {
  const machine: Machine = { ...SMALL, name: 'sparse', number: 60, data_disk: format };
  for (const host of ['n1', 'n2'] as const) {
    const files = [diskOf(testbed.run, machine, host), join(testbed.run, `${machine.name}-${host}.marks`)];
    for (const file of files) await rm(file, { force: true });
    await execa('qemu-img', ['create', '-f', format, diskOf(testbed.run, machine, host), `${gib}G`]);
  }
  const writes = Array.from(
    { length: PIECES },
    (_, piece) => `write -P ${piece + 1} ${(piece * gib * 1024) / PIECES}M 1M`,
  );
  await execa('qemu-io', ['-f', format, diskOf(testbed.run, machine, 'n1')], {
    input: `${writes.join('\n')}\n`,
  });
  const time_ms = await withPair(testbed, machine, results, syncTime_ms);
  const images = (['n1', 'n2'] as const).map((host) => diskOf(testbed.run, machine, host));
  await execa('qemu-img', ['compare', '-U', '-f', format, '-F', format, ...images]);
  return time_ms;
}

export const sparseSync: StandaloneBenchmark = {
  name: 'sparse-sync',
  title: 'initial sync of sparse disks',
  on: 'nothing',
  async run(testbed, settings, results) {
    const medians: number[] = [];
    for (const format of ['raw', 'qcow2'] as const) {
      const times = new Map<number, number[]>(SIZES_GIB.map((gib) => [gib, []]));
      for (let round = 0; round < settings.disk_rounds; round += 1) {
        for (const gib of orderOf(SIZES_GIB, round))
          times.get(gib)?.push(await timeToProtect_ms(testbed, results, format, gib));
      }
      const [small = [], large = []] = times.values();
      results.over(`initial sync, ${format}, 200 GiB against 1 GiB`, 'ms', large, small);
      medians.push(ratios(large, small).median);
    }
    results.figure('sparse_sync_ratio', Math.max(...medians));
  },
};
