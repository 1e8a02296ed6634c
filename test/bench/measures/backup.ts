// Measures how much a rate-limited backup slows pgbench in a protected guest.
import { rm } from 'node:fs/promises';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { PROJECT } from '../../lab/project.js';
import type { Fixture } from '../fixture.js';
import { orderOf } from '../rounds.js';
import { ratios } from '../statistics.js';
import type { GuestBenchmark } from './benchmark.js';
import { initializePgbench, pgbench } from './disks.js';

/** The copy of the 1 GiB disk then lasts about 20 s, which is longer than a round. */
const RATE_MIB = 50;

/** Runs `work` while the copy process of `kemari backup` reads the disk. The target is on the guest's storage. */
async function duringBackup<T>({ testbed, pair }: Fixture, work: () => Promise<T>): Promise<T> {
  const image = join(testbed.run, 'backup.img');
  const options = [
    '--socket',
    join(pair.primary.runtime_dir, 'disks.sock'),
    '--rate',
    String(RATE_MIB * 2 ** 20),
  ];
  const { child } = await testbed
    .host(pair.primary.host)
    .start([join(PROJECT, 'dist/kemari-engine'), 'backup', ...options, image]);
  const lines = createInterface({ input: child.stdout });
  const copy = { isOver: false };
  try {
    await new Promise<void>((resolve) => {
      const see = (line = 'ready') => {
        copy.isOver ||= line.includes('ready');
        resolve();
      };
      lines.on('line', see).on('close', see);
    });
    const result = await work();
    if (copy.isOver) throw new Error('the backup ended before the measurement');
    return result;
  } finally {
    child.stdin.end();
    await child;
    await rm(image, { force: true });
  }
}

export const backup: GuestBenchmark = {
  name: 'backup',
  title: `pgbench during a backup at ${RATE_MIB} MiB/s`,
  on: 'copies',
  isLong: true,
  async run(fixture, settings, results) {
    const { testbed, pair } = fixture;
    const measure = () => pgbench(testbed, settings, pair.address);
    await initializePgbench(testbed, pair.address);
    const rates = { alone: [] as number[], backup: [] as number[] };
    for (let round = 0; round < settings.rounds; round += 1) {
      for (const kind of orderOf(['alone', 'backup'] as const, round))
        rates[kind].push(await (kind === 'alone' ? measure() : duringBackup(fixture, measure)));
    }
    results.over('pgbench, relative to no backup', 'transactions/s', rates.backup, rates.alone);
    results.figure('backup_pgbench_ratio', ratios(rates.backup, rates.alone).median);
  },
};
