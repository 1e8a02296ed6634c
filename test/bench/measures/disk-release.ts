// Compares the flushed writes to a replicated disk with those under the last release.
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { LAST_RELEASE, LAST_RELEASE_DIR, LAST_RELEASE_SCRIPT } from '../../lab/last-release.js';
import { PROJECT } from '../../lab/project.js';
import { orderOf } from '../rounds.js';
import { ratios } from '../statistics.js';
import { createDisks } from '../testbed/disks.js';
import { COPIES, type Machine } from '../testbed/machine.js';
import { Pair } from '../testbed/pair.js';
import type { StandaloneBenchmark } from './benchmark.js';
import { fio } from './disks.js';

const RELEASE_DIST = join(PROJECT, LAST_RELEASE_DIR, 'dist');
const RELEASE: Machine = { ...COPIES, name: 'frelease', number: 92, dist: RELEASE_DIST };
const CURRENT: Machine = { ...COPIES, name: 'fcurrent', number: 93 };
const JOB = 'random writes with fsync, 4 KiB';
/** A round must span many sync points, and resolve a difference of a few percent. */
const ROUND_FACTOR = 4;

export const diskRelease: StandaloneBenchmark = {
  name: 'disk-release',
  title: 'random writes with fsync, relative to the last release',
  on: 'nothing',
  onlyByName: true,
  async run(testbed, settings, results) {
    if (!existsSync(RELEASE_DIST))
      throw new Error(`${RELEASE_DIST} does not exist; run bash ${LAST_RELEASE_SCRIPT}`);
    const longer = { ...settings, measured_ms: ROUND_FACTOR * settings.measured_ms };
    const release: number[] = [];
    const current: number[] = [];
    const guests: { readonly pair: Pair; readonly rates: number[] }[] = [];
    try {
      for (const machine of [RELEASE, CURRENT]) {
        await createDisks(testbed.run, machine);
        const pair = await Pair.boot(testbed, machine);
        guests.push({ pair, rates: machine === RELEASE ? release : current });
        // fio writes the whole file before it first reads it, so no round has to allocate blocks.
        await fio(testbed, settings, pair.address, 'sequential reads, 1 MiB');
        await pair.protect();
        results.accel = (await pair.primary.status()).accel;
      }
      for (let round = 0; round < settings.rounds; round += 1) {
        for (const { pair, rates } of orderOf(guests, round))
          rates.push(await fio(testbed, longer, pair.address, JOB));
      }
    } finally {
      for (const { pair } of guests) await pair.end();
    }
    results.record(`release ${LAST_RELEASE}: ${JOB}`, 'iops', release);
    results.over(`this build: ${JOB}`, 'iops', current, release);
    results.figure('disk_fsync_release_ratio', ratios(current, release).median);
  },
};
