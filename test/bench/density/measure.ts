// npm run bench -- --density: measures the cost per VM, and the recovery of many VMs from a power failure.
import type { ClusterBenchmark } from '../cluster/measure.js';
import type { Results } from '../report/results.js';
import type { Settings } from '../settings.js';
import { measureCommands, TENFOLD_RECORDS, TWENTY_VMS } from './commands.js';
import { MANY_GUESTS, withFleet } from './fleet.js';
import { compareTenWithOne, measureTwenty } from './gaps.js';
import { measureGrowth } from './growth.js';
import { measureCibCost, padCib } from './large-cib.js';
import { compareWithRelease } from './release.js';
import { resyncOnSlowLink } from './resync.js';

async function measureResync(_settings: Settings, results: Results): Promise<void> {
  await withFleet(2, async (fleet) => {
    await fleet.growTo(MANY_GUESTS, { compression: 'off' });
    const { freezes, gap_ms, gap_alone_ms, competing, seconds } = await resyncOnSlowLink(fleet);
    results.record('slow link: time until all are protected', 's', [seconds]);
    results.record('slow link: longest gap of the protected VM', 'ms', [gap_ms]);
    results.record('slow link: the same without initial syncs', 'ms', [gap_alone_ms]);
    results.record('slow link: initial syncs from the node of that VM', '', [competing]);
    results.figure('resync_freezes', freezes);
    results.figure('resync_delay_ratio', gap_ms / gap_alone_ms);
    results.accel = await fleet.accel();
  });
}

/** Observes both sizes at the same time, so that other load disturbs them alike. */
async function measureLargeCib(_settings: Settings, results: Results): Promise<void> {
  await withFleet(2, (usual) =>
    withFleet(2, async (large) => {
      const cases = [
        [usual, { vms: 20, nodes: 2 }],
        [large, { vms: 200, nodes: 20 }],
      ] as const;
      await Promise.all(cases.map(([fleet]) => fleet.growTo(1)));
      await Promise.all(cases.map(([fleet, size]) => padCib(fleet, size)));
      await Promise.all(cases.map(([fleet, size]) => measureCibCost(fleet, size, results)));
      results.accel = await usual.accel();
    }),
  );
}

const SLOW: readonly ClusterBenchmark[] = [
  { name: 'density-ten', title: 'the gap with ten VMs and with one', run: compareTenWithOne },
  { name: 'density-twenty', title: 'the gaps of twenty VMs', run: measureTwenty },
  { name: 'density-4', title: 'one VM and ten VMs on four nodes', run: measureGrowth },
  { name: 'density-resync', title: 'concurrent initial syncs on a slow link', run: measureResync },
  { name: 'density-cib', title: 'CPU time of a supervisor with a large CIB', run: measureLargeCib },
  {
    name: 'density-commands-records',
    title: 'each command with ten times the history and backups',
    run: (...args) => measureCommands(TENFOLD_RECORDS, ...args),
  },
  {
    name: 'density-commands-twenty',
    title: 'each command with twenty VMs',
    run: (...args) => measureCommands(TWENTY_VMS, ...args),
  },
];

export const DENSITY: readonly ClusterBenchmark[] = [
  { name: 'density-release', title: 'the cost of an armed VM', run: compareWithRelease },
  ...SLOW.map((benchmark) => ({ ...benchmark, is_slow: true })),
];
