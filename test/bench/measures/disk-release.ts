// Compares the flushed writes to a replicated disk with those under the last release.
import { worstReleaseRatio, type ReleaseGuest, type ReleaseLoad } from '../releases.js';
import { COPIES } from '../testbed/machine.js';
import type { StandaloneBenchmark } from './benchmark.js';
import { fio } from './disks.js';

const JOB = 'random writes with fsync, 4 KiB';
/** A round must span many sync points, and resolve a difference of a few percent. */
const ROUND_FACTOR = 4;

export const diskRelease: StandaloneBenchmark = {
  name: 'disk-release',
  title: 'random writes with fsync, relative to the last release',
  on: 'nothing',
  onlyByName: true,
  async run(testbed, settings, results) {
    const longer = { ...settings, measured_ms: ROUND_FACTOR * settings.measured_ms };
    const load: ReleaseLoad = {
      title: JOB,
      unit: 'iops',
      turn: async ({ address }) => new Map([[JOB, await fio(testbed, longer, address, JOB)]]),
    };
    const guest: ReleaseGuest = {
      machine: COPIES,
      rounds: settings.rounds,
      prepare: async ({ address }) => {
        // fio writes the whole file before it first reads it, so no round has to allocate blocks.
        await fio(testbed, settings, address, 'sequential reads, 1 MiB');
      },
      loads: () => Promise.resolve([load]),
    };
    results.figure('disk_fsync_release_ratio', await worstReleaseRatio({ testbed, results }, guest));
  },
};
