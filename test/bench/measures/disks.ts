// Measures disk performance with fio and pgbench in the database guest.
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { execa } from 'execa';
import * as v from 'valibot';
import { alternate } from '../rounds.js';
import type { Settings } from '../settings.js';
import type { Fixture } from '../fixture.js';
import { TOOL_MARGIN_MS, inGuest } from '../testbed/guest-shell.js';
import type { Testbed } from '../testbed/testbed.js';
import type { FieldName } from '../report/fields.js';
import type { Results } from '../report/results.js';
import type { GuestBenchmark } from './benchmark.js';

const way = v.object({ iops: v.number(), bw_bytes: v.number() });
const report = v.object({ jobs: v.tuple([v.object({ read: way, write: way })]) });

/** The fio jobs. They use direct I/O with queue depths typical of a database. */
const JOBS = {
  'random reads, 4 KiB': ['read', 'iops', '--rw=randread --bs=4k --iodepth=16'],
  'random writes, 4 KiB': ['write', 'iops', '--rw=randwrite --bs=4k --iodepth=16'],
  'random writes with fsync, 4 KiB': ['write', 'iops', '--rw=randwrite --bs=4k --iodepth=1 --fsync=1'],
  'sequential reads, 1 MiB': ['read', 'MB/s', '--rw=read --bs=1M --iodepth=4'],
  'sequential writes, 1 MiB': ['write', 'MB/s', '--rw=write --bs=1M --iodepth=4'],
} as const;
type Job = keyof typeof JOBS;

export function parseFio(output: string, side: 'read' | 'write', unit: 'iops' | 'MB/s'): number {
  // Warnings may precede the JSON.
  const found = v.parse(report, JSON.parse(output.slice(output.indexOf('{'))));
  const { iops, bw_bytes } = found.jobs[0][side];
  return unit === 'iops' ? iops : bw_bytes / 1e6;
}

export async function fio(testbed: Testbed, settings: Settings, address: string, job: Job): Promise<number> {
  const [side, unit, how] = JOBS[job];
  const times = `--ramp_time=${settings.warm_up_ms}ms --runtime=${settings.measured_ms}ms --time_based`;
  const file = '--filename=/var/lib/fio --size=64M --ioengine=libaio --direct=1';
  const line = `fio --name=bench ${file} ${how} ${times} --output-format=json`;
  return parseFio(await inGuest(testbed, address, line, settings.measured_ms), side, unit);
}

/** Transactions per second, as pgbench counts them. */
export function parsePgbench(output: string): number {
  const rate = /^tps = ([\d.]+)/m.exec(output)?.[1];
  if (rate === undefined) throw new Error(`no transaction rate in the pgbench output: ${output}`);
  return Number(rate);
}

export function initializePgbench(testbed: Testbed, address: string): Promise<string> {
  return inGuest(testbed, address, 'pgbench -U postgres -i -q postgres 2>&1', TOOL_MARGIN_MS);
}

export async function pgbench(testbed: Testbed, settings: Settings, address: string): Promise<number> {
  // An emulated guest completes only tens of transactions per second.
  const seconds = Math.max(3, Math.round(settings.measured_ms / 1000));
  const line = `pgbench -U postgres -n -c 4 -T ${seconds} postgres 2>&1`;
  return parsePgbench(await inGuest(testbed, address, line, settings.measured_ms));
}

/** Returns the protected/unprotected ratio. Also records a comparison with blockdev-mirror, if measured. */
function compared(
  results: Results,
  what: string,
  unit: string,
  found: ReadonlyMap<string, readonly number[]>,
): number {
  const { median } = results.compared(what, unit, found);
  const mirrored = found.get('mirrored');
  if (mirrored) results.over('… relative to blockdev-mirror', unit, found.get('guarded') ?? [], mirrored);
  return median;
}

async function measureDisks(
  { testbed, subjects }: Fixture,
  settings: Settings,
  results: Results,
): Promise<Readonly<Record<Job | 'pgbench', number>>> {
  const medians: Partial<Record<Job | 'pgbench', number>> = {};
  for (const job of Object.keys(JOBS) as Job[]) {
    const found = await alternate(settings.disk_rounds, subjects, ({ address }) =>
      fio(testbed, settings, address, job),
    );
    medians[job] = compared(results, job, JOBS[job][1], found);
  }
  await alternate(1, subjects, ({ address }) => initializePgbench(testbed, address));
  const found = await alternate(settings.disk_rounds, subjects, ({ address }) =>
    pgbench(testbed, settings, address),
  );
  medians.pgbench = compared(results, 'pgbench, 4 clients', 'transactions/s', found);
  return medians as Readonly<Record<Job | 'pgbench', number>>;
}

type Wanted = Partial<Record<FieldName, Job | 'pgbench'>>;

/** Defines a disk benchmark. `wanted` maps each metric to the workload that provides its median ratio. */
function diskMeasure(measure: Pick<GuestBenchmark, 'name' | 'title' | 'on'>, wanted: Wanted): GuestBenchmark {
  return {
    ...measure,
    isLong: true,
    async run(fixture, settings, results) {
      const medians = await measureDisks(fixture, settings, results);
      for (const [figure, load] of Object.entries(wanted)) results.figure(figure as FieldName, medians[load]);
    },
  };
}

export const sharedDisk = diskMeasure(
  { name: 'disk', title: 'fio and pgbench on a shared disk', on: 'disk' },
  {
    disk_read_ratio: 'random reads, 4 KiB',
    disk_write_ratio: 'random writes, 4 KiB',
    disk_sequential_read_ratio: 'sequential reads, 1 MiB',
    disk_sequential_write_ratio: 'sequential writes, 1 MiB',
    pgbench_ratio: 'pgbench',
  },
);

export const copiedDisk = diskMeasure(
  { name: 'disk-copies', title: 'fio and pgbench on a replicated disk', on: 'copies' },
  {
    copied_read_ratio: 'random reads, 4 KiB',
    copied_write_ratio: 'random writes, 4 KiB',
    copied_sequential_read_ratio: 'sequential reads, 1 MiB',
    copied_sequential_write_ratio: 'sequential writes, 1 MiB',
    copied_pgbench_ratio: 'pgbench',
  },
);

const WRITTEN_MIB = 512;
/** The target resync rate, unless the disk itself is slower. */
const WANTED_MBPS = 500;
/** A resync repeats the chunks of the previous one until two sync points have followed. */
const SYNC_POINTS_MS = 4000;

/** Returns the time to restore protection after the guest has written `written_MiB` without a replica. */
async function resyncTime_ms({ testbed, pair }: Fixture, written_MiB: number): Promise<number> {
  await sleep(SYNC_POINTS_MS);
  // The bitmap file of a killed secondary would still have the bits of the previous resync.
  await pair.stopSecondary();
  await pair.runUnprotected();
  const write = `dd if=/dev/urandom of=/var/lib/written bs=1M count=${written_MiB} oflag=direct conv=notrunc 2>/dev/null`;
  await inGuest(testbed, pair.address, write, TOOL_MARGIN_MS);
  await pair.protect();
  const times = await pair.primary.stateTimes_ms();
  return (times.get('Protected') ?? NaN) - (times.get('Syncing') ?? NaN);
}

/** Measures a dd copy of the same size as the resync, on the disk that holds both replicas. */
async function copiedByDd_mbps(run: string): Promise<number> {
  const [from, to] = [join(run, 'dd-from'), join(run, 'dd-to')];
  const how = ['bs=8M', 'oflag=direct', 'conv=fsync,notrunc'];
  await execa('dd', ['if=/dev/urandom', `of=${from}`, `count=${WRITTEN_MIB / 8}`, ...how]);
  // Preallocate the target, like the disk replicas.
  await execa('cp', [from, to]);
  const began = process.hrtime.bigint();
  await execa('dd', [`if=${from}`, `of=${to}`, 'iflag=direct', ...how]);
  return (WRITTEN_MIB * 2 ** 20 * 1000) / Number(process.hrtime.bigint() - began);
}

export const resync: GuestBenchmark = {
  name: 'resync',
  title: 'disk resync after unprotected writes',
  on: 'copies',
  isLong: true,
  async run(fixture, settings, results) {
    const speeds: number[] = [];
    const disk: number[] = [];
    for (let round = 0; round < settings.heavy_rounds; round += 1) {
      // Subtract the RAM transfer, which has its own metric.
      const ram_ms = await resyncTime_ms(fixture, 0);
      const all_ms = await resyncTime_ms(fixture, WRITTEN_MIB);
      speeds.push((WRITTEN_MIB * 2 ** 20) / 1000 / (all_ms - ram_ms));
      disk.push(await copiedByDd_mbps(fixture.testbed.run));
    }
    results.figure('resync_mbps', results.record('disk resync', 'MB/s', speeds).median);
    const { median } = results.record('dd copy of the same size', 'MB/s', disk);
    results.figure('disk_mbps', Math.min(median, WANTED_MBPS));
  },
};
