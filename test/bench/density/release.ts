// Compares the cost of an idle VM with that under the last release.
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { LAST_RELEASE, LAST_RELEASE_DIR, LAST_RELEASE_SCRIPT } from '../../lab/last-release.js';
import { PROJECT } from '../../lab/project.js';
import type { Results } from '../report/results.js';
import { orderOf } from '../rounds.js';
import type { Settings } from '../settings.js';
import { ratios } from '../statistics.js';
import { withFleet, type Fleet } from './fleet.js';
import { measureIdleCost, vmCpuPercent, type IdleCost } from './idle.js';

async function installRelease({ lab }: Fleet): Promise<void> {
  for (const node of lab.nodes) {
    await lab.node(node).run(['bash', '/run/project/packaging/install.sh', '--uninstall']);
    await lab.node(node).run(['bash', `/run/project/${LAST_RELEASE_DIR}/packaging/install.sh`]);
  }
}

const COSTS: readonly (readonly [title: string, unit: string, of: (cost: IdleCost) => number])[] = [
  ['idle CPU, QEMU', '%', ({ cpu_percent }) => cpu_percent.qemu],
  ['idle CPU, engines', '%', ({ cpu_percent }) => cpu_percent.engine],
  ['idle CPU, supervisors', '%', ({ cpu_percent }) => cpu_percent.supervisor],
  ['idle CPU, monitors', '%', ({ cpu_percent }) => cpu_percent.actions],
  ['idle CPU, total', '%', vmCpuPercent],
  ['memory without guest RAM', 'MiB', ({ memory_mib }) => memory_mib],
];

/** Each run has a new cluster, and the two builds alternate. */
export async function compareWithRelease(settings: Settings, results: Results): Promise<void> {
  if (!existsSync(join(PROJECT, LAST_RELEASE_DIR, 'key')))
    throw new Error(`${LAST_RELEASE_DIR} does not exist; run bash ${LAST_RELEASE_SCRIPT}`);
  const [release, current]: [IdleCost[], IdleCost[]] = [[], []];
  for (let round = 0; round < settings.density_rounds; round += 1) {
    for (const costs of orderOf([release, current], round)) {
      await withFleet(2, async (fleet) => {
        if (costs === release) await installRelease(fleet);
        await fleet.growTo(1);
        costs.push(await measureIdleCost(fleet, settings.density_idle_ms));
        results.accel = await fleet.accel();
      });
    }
  }
  for (const [title, unit, of] of COSTS) {
    results.record(`release ${LAST_RELEASE}: ${title}`, unit, release.map(of));
    results.over(`this build: ${title}`, unit, current.map(of), release.map(of));
  }
  const ratioOf = (of: (cost: IdleCost) => number): number => ratios(current.map(of), release.map(of)).median;
  results.figure('idle_cpu_release_ratio', ratioOf(vmCpuPercent));
  results.figure(
    'idle_memory_release_ratio',
    ratioOf(({ memory_mib }) => memory_mib),
  );
}
