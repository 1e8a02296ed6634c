// All engine benchmarks in execution order, grouped by guest.
import { backup } from './backup.js';
import { baseline } from './baseline.js';
import { cpu } from './cpu.js';
import { dirty } from './dirty.js';
import { diskReads } from './disk-reads.js';
import { diskRelease } from './disk-release.js';
import { copiedDisk, resync, sharedDisk } from './disks.js';
import { echo } from './echo.js';
import { interval, intervalServices } from './interval.js';
import { layout } from './layout.js';
import { modes, servicesInModes } from './modes.js';
import type { GuestBenchmark, StandaloneBenchmark } from './benchmark.js';
import { pause } from './pause.js';
import { promote } from './promote.js';
import { ramSize } from './ram-size.js';
import { scan } from './scan.js';
import { bulkTransfer, http, redis } from './services.js';

export const STANDALONE: readonly StandaloneBenchmark[] = [scan, layout, ramSize, diskReads, diskRelease];
export const ON_SMALL: readonly GuestBenchmark[] = [pause, echo, cpu, interval, dirty, modes, promote];
export const ON_DEBIAN: readonly GuestBenchmark[] = [
  bulkTransfer,
  http,
  redis,
  intervalServices,
  servicesInModes,
  baseline,
];
export const ON_DISK: readonly GuestBenchmark[] = [sharedDisk];
export const ON_COPIES: readonly GuestBenchmark[] = [copiedDisk, backup, resync];
export const NAMES: readonly string[] = [
  ...STANDALONE,
  ...ON_SMALL,
  ...ON_DEBIAN,
  ...ON_DISK,
  ...ON_COPIES,
].map(({ name }) => name);
