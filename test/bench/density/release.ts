// Compares the cost of an armed VM with that under the last release, and with plain QEMU under VirtualDomain.
import { setTimeout as sleep } from 'node:timers/promises';
import { hasKvm } from '../../host-vm/host-vm.js';
import type { Lab } from '../../lab/lab.js';
import { LAST_RELEASE_DIR } from '../../lab/last-release.js';
import { ProtectedGuest } from '../../scenarios/protected-guest.js';
import { LABELS, SIDES, releaseDist, type Side } from '../releases.js';
import type { Results } from '../report/results.js';
import { orderOf } from '../rounds.js';
import type { Settings } from '../settings.js';
import { VirtualDomain } from '../versus/virtual-domain.js';
import { recordCosts, type Cost } from './costs.js';
import { failOverAll } from './failover.js';
import { measureIdleCost } from './idle.js';
import { REAL_SITE, smallGuestWithDisk, withTunedPair, type TunedFleet } from './tuned-fleet.js';

/** Enough to show the work that the VMs of a node share. More would saturate two cores during the failover. */
const GUESTS = 4;

/** Observes the idle guests of both clusters at the same time, and then the failover of the protected ones. */
async function measureCost(
  fleet: TunedFleet,
  plain: Lab,
  { density_settle_ms, density_idle_ms }: Settings,
  step: (text: string) => void,
): Promise<Cost> {
  step('tuning');
  await fleet.tune();
  await fleet.ready();
  step('settling');
  await sleep(density_settle_ms);
  step('idle');
  // This precedes any switchover. A QEMU that has not booted its guest has translated less code, and needs less memory.
  const [idle, unprotected] = await Promise.all([
    measureIdleCost(fleet.lab, GUESTS, density_idle_ms),
    measureIdleCost(plain, 1, density_idle_ms),
  ]);
  step('failover');
  return { idle, plain: unprotected, failover: await failOverAll(fleet) };
}

/** Each build gets a new cluster in each round. VirtualDomain has a cluster of its own, so that its monitors count apart. */
export async function compareWithRelease(
  settings: Settings,
  results: Results,
  progress: (text: string) => void,
): Promise<void> {
  // Fail before any cluster starts.
  releaseDist();
  const costs: Record<Side, Cost[]> = { release: [], current: [] };
  const accel = hasKvm() ? 'kvm' : 'tcg';
  const { lab: plain } = await ProtectedGuest.hosts(REAL_SITE);
  try {
    await VirtualDomain.create(plain, accel, await smallGuestWithDisk(plain, 1));
    for (let round = 0; round < settings.density_rounds; round += 1)
      for (const side of orderOf(SIDES, round)) {
        const step = (text: string): void => {
          progress(`(round ${round + 1} of ${settings.density_rounds}, ${LABELS[side]}: ${text})`);
        };
        step('starting');
        const measure = async (fleet: TunedFleet): Promise<Cost> => {
          // tune sets this property too. Without it, a busy machine would start one guest after the other.
          await fleet.lab.node('n1').run(['crm_attribute', '--name', 'load-threshold', '--update', '0%']);
          await fleet.growTo(GUESTS);
          results.accel = await fleet.accel();
          if (results.accel !== accel)
            throw new Error(`Kemari uses ${results.accel ?? 'no accelerator'}, but libvirt uses ${accel}`);
          return measureCost(fleet, plain, settings, step);
        };
        costs[side].push(await withTunedPair(measure, side === 'release' ? LAST_RELEASE_DIR : undefined));
      }
  } finally {
    await plain.down();
  }
  recordCosts(results, costs);
}
