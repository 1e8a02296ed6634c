// npm run bench -- --density: measures the cost per VM with one and with many VMs, and their recovery from a power failure.
import type { ClusterBenchmark } from '../cluster/measure.js';
import type { Results } from '../report/results.js';
import type { Settings } from '../settings.js';
import { withFleet, type Fleet } from './fleet.js';
import { measureIdleCost, startPlainGuest, vmCpuPercent, type IdleCost } from './idle.js';
import { measureCibCost, padCib } from './large-cib.js';
import { cutPower, type Recovery } from './power-cut.js';
import { compareWithRelease } from './release.js';
import { resyncOnSlowLink } from './resync.js';

function recordIdleCost(results: Results, label: string, cost: IdleCost): void {
  const { qemu, engine, supervisor, actions, cluster } = cost.cpu_percent;
  const parts = { QEMU: qemu, engines: engine, supervisors: supervisor, monitors: actions };
  for (const [name, percent] of Object.entries({ ...parts, total: vmCpuPercent(cost) }))
    results.record(`${label}: idle CPU per VM, ${name}`, '%', [percent]);
  results.record(`${label}: idle CPU per VM, Corosync and Pacemaker`, '%', [cluster]);
  results.record(`${label}: memory per VM without guest RAM`, 'MiB', [cost.memory_mib]);
  results.record(`${label}: idle cluster queries per VM`, '/min', [cost.queries_per_minute]);
}

function recordRecovery(results: Results, label: string, recovery: Recovery): void {
  results.record(`${label}: longest gap of each VM`, 'ms', recovery.gaps_ms);
  results.record(`${label}: power failure until all are protected`, 's', [recovery.seconds]);
  results.record(`${label}: recovery queries per affected VM`, '', [recovery.queries]);
}

/** Observes a default guest, a guest without idle epochs and their unprotected copies at the same time. */
async function measureIdle({ density_idle_ms }: Settings, results: Results): Promise<void> {
  await withFleet(2, (normal) =>
    withFleet(2, async (fixed) => {
      await normal.growTo(1);
      await fixed.growTo(1, { epoch_age: '100ms' });
      for (const fleet of [normal, fixed])
        for (const placement of await fleet.protected('n1')) await startPlainGuest(placement);
      const addedBy = async (label: string, fleet: Fleet) => {
        const cost = await measureIdleCost(fleet, density_idle_ms);
        recordIdleCost(results, label, cost);
        results.record(`${label}: idle CPU of plain QEMU`, '%', [cost.cpu_percent.plain]);
        const all = vmCpuPercent(cost) - cost.cpu_percent.plain;
        return { all, daemons: all - cost.cpu_percent.actions };
      };
      const [added, reference] = await Promise.all([
        addedBy('default', normal),
        addedBy('epoch_age=100ms', fixed),
      ]);
      results.figure('idle_added_cpu_percent', added.all);
      results.figure('idle_added_cpu_ratio', added.all / reference.all);
      results.figure('idle_added_daemon_cpu_ratio', added.daemons / reference.daemons);
      results.accel = await normal.accel();
    }),
  );
}

async function measureGrowth(nodes: 2 | 4, settings: Settings, results: Results): Promise<void> {
  await withFleet(nodes, async (fleet) => {
    const measure = async (count: number) => {
      const label = `${nodes} nodes, ${count} VM${count === 1 ? '' : 's'}`;
      await fleet.growTo(count);
      const cost = await measureIdleCost(fleet, settings.density_idle_ms);
      recordIdleCost(results, label, cost);
      const recovery = await cutPower(fleet);
      recordRecovery(results, label, recovery);
      await fleet.settled();
      return { cost, recovery };
    };
    const one = await measure(1);
    const many = await measure(settings.density_guests);
    results.figure(`density${nodes}_cpu_growth`, vmCpuPercent(many.cost) / vmCpuPercent(one.cost));
    results.figure(
      `density${nodes}_cluster_cpu_growth`,
      many.cost.cpu_percent.cluster / one.cost.cpu_percent.cluster,
    );
    results.figure(`density${nodes}_memory_growth`, many.cost.memory_mib / one.cost.memory_mib);
    results.figure(
      `density${nodes}_queries_growth`,
      many.cost.queries_per_minute / one.cost.queries_per_minute,
    );
    results.figure(`density${nodes}_recovery_queries_growth`, many.recovery.queries / one.recovery.queries);
    const { bystander_freezes } = many.recovery;
    if (bystander_freezes !== undefined) results.figure('bystander_freezes', bystander_freezes);
    results.accel = await fleet.accel();
    if (bystander_freezes) {
      await fleet.lab.down({ keepLogs: true });
      console.error(`guests on healthy nodes froze: the logs are in ${fleet.lab.run}`);
    }
  });
}

async function measureResync(settings: Settings, results: Results): Promise<void> {
  await withFleet(2, async (fleet) => {
    await fleet.growTo(settings.density_guests, { compression: 'off' });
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

export const DENSITY: readonly ClusterBenchmark[] = [
  { name: 'density-idle', title: 'CPU time that protection adds to an idle guest', run: measureIdle },
  {
    name: 'density-2',
    title: 'one VM and many VMs on two nodes',
    run: (settings, results) => measureGrowth(2, settings, results),
  },
  {
    name: 'density-4',
    title: 'one VM and many VMs on four nodes',
    run: (settings, results) => measureGrowth(4, settings, results),
  },
  { name: 'density-resync', title: 'concurrent initial syncs on a slow link', run: measureResync },
  { name: 'density-cib', title: 'CPU time of a supervisor with a large CIB', run: measureLargeCib },
  { name: 'density-release', title: 'an idle VM, relative to the last release', run: compareWithRelease },
];
