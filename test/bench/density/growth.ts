// Compares the cost per VM with ten VMs to that of a single VM, on four nodes.
import { setTimeout as sleep } from 'node:timers/promises';
import type { Results } from '../report/results.js';
import type { Settings } from '../settings.js';
import { MANY_GUESTS, withFleet, type Fleet } from './fleet.js';
import { VM_CPU, VM_MEMORY, measureIdleCost } from './idle.js';
import { cutPower } from './power-cut.js';
import { countQueries } from './queries.js';
import { total } from './usage.js';

/** Observes `count` idle guests, and then their recovery. Returns the costs per VM. */
async function measureSize(fleet: Fleet, count: number, settings: Settings, results: Results) {
  const { lab } = fleet;
  const label = `4 nodes, ${count} VM${count === 1 ? '' : 's'}`;
  const record = (what: string, unit: string, value: number): number =>
    results.record(`${label}: ${what}`, unit, [value]).median;
  await fleet.growTo(count);
  await fleet.settled();
  await sleep(settings.density_settle_ms);
  const queries_before = await countQueries(lab);
  const { cpu_percent, memory_mib } = await measureIdleCost(lab, count, settings.density_idle_ms);
  const queries = ((await countQueries(lab)) - queries_before) / count;
  const recovery = await cutPower(fleet);
  await fleet.settled();
  results.record(`${label}: longest gap of each VM`, 'ms', recovery.gaps_ms);
  record('power failure until all are protected', 's', recovery.seconds);
  return {
    cpu: record('idle CPU per VM', '%', total(cpu_percent, VM_CPU)),
    cluster_cpu: record('idle CPU per VM, Corosync and Pacemaker', '%', cpu_percent.cluster),
    memory: record('private memory per VM', 'MiB', total(memory_mib, VM_MEMORY)),
    queries: record('idle cluster queries per VM', '/min', (queries * 60_000) / settings.density_idle_ms),
    recovery_queries: record('recovery queries per affected VM', '', recovery.queries),
    bystander_freezes: recovery.bystander_freezes,
  };
}

export async function measureGrowth(settings: Settings, results: Results): Promise<void> {
  await withFleet(4, async (fleet) => {
    const one = await measureSize(fleet, 1, settings, results);
    const many = await measureSize(fleet, MANY_GUESTS, settings, results);
    for (const cost of ['cpu', 'cluster_cpu', 'memory', 'queries', 'recovery_queries'] as const)
      results.figure(`density4_${cost}_growth`, many[cost] / one[cost]);
    const { bystander_freezes } = many;
    if (bystander_freezes !== undefined) results.figure('bystander_freezes', bystander_freezes);
    results.accel = await fleet.accel();
    if (bystander_freezes) {
      await fleet.lab.down({ keepLogs: true });
      console.error(`guests on healthy nodes froze: the logs are in ${fleet.lab.run}`);
    }
  });
}
