// Measures how the gap after a power failure grows with the number of VMs.
import type { Results } from '../report/results.js';
import type { Settings } from '../settings.js';
import { failOverAll, gatherOnDc } from './failover.js';
import { MANY_GUESTS } from './fleet.js';
import { withTunedPair, type TunedFleet } from './tuned-fleet.js';

/** The number of VMs that a host must carry. */
export const FULL_HOST_GUESTS = 20;
export const RARE_MONITORS = [
  ...['op', 'monitor', 'interval=60s', 'role=Promoted', 'timeout=20s', 'on-fail=demote'],
  ...['monitor', 'interval=61s', 'role=Unpromoted', 'timeout=20s'],
];

/** Adds guests, and tunes the cluster for them. The switchovers come first, while the timers may still be long. */
export async function growAndTune(fleet: TunedFleet, count: number): Promise<void> {
  await fleet.growTo(count);
  await gatherOnDc(fleet);
  await fleet.tune();
}

/** Both nodes and the client share this machine's cores, so a full host gets rarer monitors and requests. */
export async function fillHost(fleet: TunedFleet): Promise<void> {
  fleet.operations = RARE_MONITORS;
  fleet.request_interval_us = 500_000;
  await growAndTune(fleet, FULL_HOST_GUESTS);
}

/** Uses one cluster for both sizes. The gap of a round is that of its slowest VM. */
export async function compareTenWithOne(
  { density_rounds }: Settings,
  results: Results,
  progress: (text: string) => void,
): Promise<void> {
  await withTunedPair(async (fleet) => {
    const measure = async (count: number): Promise<number[]> => {
      progress(`(starting VMs until there are ${count})`);
      await growAndTune(fleet, count);
      results.accel = await fleet.accel();
      const slowest_ms: number[] = [];
      for (let round = 1; round <= density_rounds; round += 1) {
        progress(`(${count} of them, round ${round} of ${density_rounds})`);
        const { gaps_ms, survivor } = await failOverAll(fleet);
        if (count > 1) results.record(`ten VMs, round ${round}: gap of each`, 'ms', gaps_ms);
        slowest_ms.push(Math.max(...gaps_ms));
        await fleet.protected(survivor);
      }
      return slowest_ms;
    };
    const one = results.record('one VM: gap', 'ms', await measure(1));
    const ten_ms = await measure(MANY_GUESTS);
    results.record('ten VMs: gap of the slowest', 'ms', ten_ms);
    const ratios = ten_ms.map((gap_ms) => gap_ms / one.median);
    results.figure(
      'outage_ten_to_one_ratio',
      results.record('ten VMs: gap of the slowest', '× one VM', ratios).median,
    );
  });
}

export async function measureTwenty(_settings: Settings, results: Results): Promise<void> {
  await withTunedPair(async (fleet) => {
    await fillHost(fleet);
    results.accel = await fleet.accel();
    const { gaps_ms } = await failOverAll(fleet);
    const { median, most } = results.record('twenty VMs: gap of each', 'ms', gaps_ms);
    results.figure('outage_twenty_median_s', median / 1000);
    results.figure('outage_twenty_worst_s', most / 1000);
  });
}
