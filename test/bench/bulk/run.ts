// npm run bench -- --bulk: runs the benchmarks for guests that read, write and serve large files.
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Reporter } from '../../demo/reporter.js';
import type { Arguments } from '../arguments.js';
import { Fixture, type FixtureOptions } from '../fixture.js';
import { compile } from '../load/compile.js';
import { repeated } from '../measures/benchmark.js';
import { measured, orderOf } from '../rounds.js';
import type { Run } from '../run.js';
import { BenchmarkRunner } from '../runner.js';
import { COPIES, type Machine } from '../testbed/machine.js';
import type { Testbed } from '../testbed/testbed.js';
import { admitClient } from '../versus/pgbench.js';
import { shapeSyncLink, unshapeSyncLink } from '../versus/sync-link.js';
import { BulkGuest, type Data, type Transfer } from './guest.js';
import { watchCost, watchProfile, watchReplies, type Protocol, type Stop } from './observers.js';
import { recordFigures, type Round } from './outcome.js';
import { DATABASE_MEMORY_MIB, prepareDatabase } from './postgres.js';
import { COLUMNS, select, type Column, type Part } from './selection.js';

const QUIET_MS = 700;
/** With a burst below 64 KiB, the shaper segments each large packet on the sender's thread, and that limits the rate. */
const BURST_KIB = 256;
/** The rate of slow-writes.c, with a margin. */
const SLOW_DISK_MAX_MB_PER_S = 130;

/** A guest and the loads that run on it. */
interface Lineup<Load> extends Pick<FixtureOptions, 'diskAnswers'> {
  readonly machine: Machine;
  readonly parts: readonly Part<Load>[];
  readonly rounds: number;
  readonly protocol: Protocol;
  readonly prepare: (address: string, load: Load, data: Data) => Promise<Transfer>;
}

const switchOf = ({ run }: Testbed): string => join(run, 'slow-writes.switch');

async function under<T>(testbed: Testbed, column: Column, work: () => Promise<T>): Promise<T> {
  // Truncating the file would break its mapping.
  const setDisks = (isSlow: boolean) => writeFile(switchOf(testbed), isSlow ? '1' : '0', { flag: 'r+' });
  await setDisks(column.hasSlowDisks ?? false);
  if (column.hasSlowLink) await shapeSyncLink(testbed, BURST_KIB);
  try {
    return await work();
  } finally {
    await setDisks(false);
    if (column.hasSlowLink) await unshapeSyncLink(testbed);
  }
}

/** Runs `work` while the observers watch. The first observer to start is the last to stop. */
async function observe(starts: readonly (() => Promise<Stop>)[], work: () => Promise<Round>): Promise<Round> {
  const [start, ...others] = starts;
  if (!start) return work();
  const stop = await start();
  const round = await observe(others, work).catch(async (error: unknown) => {
    await stop().catch(() => undefined);
    throw error;
  });
  return { ...round, ...(await stop()) };
}

async function runOnce(
  fixture: Fixture,
  column: Column,
  address: string,
  protocol: Protocol,
  { bytes, run, verify }: Transfer,
): Promise<Round> {
  const { testbed, pair } = fixture;
  const isProtected = column.guest === 'guarded';
  const engines = isProtected ? { primary: pair.primary.pid, secondary: pair.secondary.pid } : {};
  const pids = { qemu: await fixture.qemuPid(column.guest), ...engines };
  const observers = [
    ...(column.isProfiled ? [() => watchProfile(testbed, pair)] : []),
    ...(column.hasClients ? [() => watchReplies(testbed, address, protocol)] : []),
    () => watchCost(testbed, bytes, pids, column.guest !== 'plain'),
  ];
  const before = await pair.primary.status();
  const round = await under(testbed, column, () =>
    observe(observers, async () => ({ mb_per_s: bytes / 1e6 / (await run()) })),
  );
  const { state, peer } = await pair.primary.status();
  if (state !== 'protected' || peer.connections !== before.peer.connections)
    throw new Error(`the sync link failed during the load, and the guest is ${state}; see the engine logs`);
  if (column.hasSlowDisks && round.mb_per_s > SLOW_DISK_MAX_MB_PER_S)
    throw new Error(
      'slow-writes.c did not limit the disks; it needs a raw image that is written with pwrite(2)',
    );
  if (isProtected) await verify();
  return round;
}

/** Returns the median reply time of the protected guest without a load, for each round. */
function quietReplies_ms({ testbed, pair }: Fixture, protocol: Protocol): Promise<number[]> {
  return under(testbed, COLUMNS['protected, 1 Gbit/s'], () =>
    repeated(3, async () => {
      const stop = await watchReplies(testbed, pair.address, protocol);
      await sleep(QUIET_MS);
      return (await stop()).reply_ms ?? NaN;
    }),
  );
}

async function measureLineup<Load>(
  testbed: Testbed,
  runner: BenchmarkRunner,
  kinds: readonly Data[],
  { machine, parts, rounds, protocol, prepare, ...probe }: Lineup<Load>,
): Promise<void> {
  if (parts.length === 0) return;
  const step = <T>(title: string, work: () => Promise<T>) =>
    runner.setUp(`${machine.name} guest: ${title}`, parts, work);
  const withoutMirror = !parts.some(({ columns }) =>
    columns.some((name) => COLUMNS[name].guest === 'mirrored'),
  );
  const options = { sync_mode: undefined, withSolo: false, withoutMirror, say: console.error, ...probe };
  const fixture = await step('boot and protect', () => Fixture.set(testbed, machine, options));
  if (!fixture) return;
  runner.results.accel = (await fixture.pair.primary.status()).accel;
  const quiet_ms = await step('measure the quiet reply time', async () => {
    if (protocol === 'postgres') await admitClient(testbed, fixture.pair.address);
    return runner.results.record(`quiet reply, ${protocol}`, 'ms', await quietReplies_ms(fixture, protocol))
      .median;
  });
  for (const [{ name, load, columns }, data] of parts.flatMap((part) =>
    kinds.map((kind) => [part, kind] as const),
  )) {
    await runner.make({ name, title: `${name}, ${data}` }, async (results, progress) => {
      // A shared disk has no mirrored guest.
      const entries = columns.flatMap((column) =>
        fixture.subjects
          .filter((subject) => subject.name === COLUMNS[column].guest)
          .map((subject) => ({ column, subject, found: Array<Round>() })),
      );
      for (let number = 0; number < rounds; number += 1) {
        for (const { column, subject, found } of orderOf(entries, number)) {
          progress(`round ${number + 1}, ${column}`);
          const round = await measured(subject, async ({ address }) => {
            // The runs share their data, and a reference to an earlier run would understate the link bytes.
            if (subject.name === 'guarded') await fixture.pair.relink();
            return runOnce(fixture, COLUMNS[column], address, protocol, await prepare(address, load, data));
          });
          const isCompared =
            subject.name === 'guarded' && round.reply_ms !== undefined && quiet_ms !== undefined;
          found.push(isCompared ? { ...round, reply_ratio: round.reply_ms / quiet_ms } : round);
        }
      }
      results.bulk.push(...entries.map(({ column, found }) => ({ part: name, data, column, rounds: found })));
    });
  }
  await step('stop', () => fixture.clear());
}

export async function measureBulk(testbed: Testbed, wanted: Arguments, reporter: Reporter): Promise<Run> {
  const runner = new BenchmarkRunner(reporter);
  const { files, database, kinds, isShared, isQcow2 } = select(wanted);
  await writeFile(switchOf(testbed), '0');
  const library = ['-shared', '-fPIC', `-DSWITCH=${JSON.stringify(switchOf(testbed))}`];
  const [guest, preload] = await reporter.wait(
    'build the guest and its data',
    Promise.all([
      BulkGuest.build(join(testbed.run, 'bulk-guest'), kinds),
      compile('../bulk/slow-writes', testbed.run, library),
      compile('../bulk/probe', testbed.run),
    ]),
  );
  const base: Machine = {
    ...COPIES,
    disk_mode: isShared ? 'shared' : 'replicated',
    data_disk: isQcow2 ? 'qcow2' : 'raw',
  };
  await measureLineup(testbed, runner, kinds, {
    machine: {
      ...{ ...base, name: 'files', number: 10, memory_mib: 1024, preload },
      ...{ image: guest.folder, data_image: join(guest.folder, 'disk.img') },
    },
    ...{ parts: files, rounds: wanted.settings.rounds, protocol: 'echo' },
    prepare: (address, load, data) => guest.prepare(testbed.client, address, load, data),
    diskAnswers: ({ client }, address, timeout_ms) => guest.diskAnswers(client, address, timeout_ms),
  });
  await measureLineup(testbed, runner, kinds, {
    machine: { ...base, name: 'postgres', number: 20, memory_mib: DATABASE_MEMORY_MIB },
    ...{ parts: database, rounds: wanted.quick ? 1 : wanted.settings.disk_rounds, protocol: 'postgres' },
    prepare: (address, load, data) => prepareDatabase(testbed, guest, address, load, data),
  });
  recordFigures(runner.results, runner.failures.length > 0);
  return runner;
}
