// npm run bench -- --machines: the cost of a checkpoint by chipset, number of vCPUs, accelerator and QEMU version.
import { join } from 'node:path';
import { median } from 'simple-statistics';
import type { Reporter } from '../../demo/reporter.js';
import { LAST_RELEASE } from '../../lab/last-release.js';
import { PROJECT } from '../../lab/project.js';
import { isWanted, type Arguments } from '../arguments.js';
import { releaseDist } from '../releases.js';
import type { Results } from '../report/results.js';
import { orderOf } from '../rounds.js';
import type { Run } from '../run.js';
import { BenchmarkRunner } from '../runner.js';
import type { Settings } from '../settings.js';
import { ratios } from '../statistics.js';
import type { Testbed } from '../testbed/testbed.js';
import { MACHINE_TYPES, measureHalted, type CheckpointCost, type Chipset } from './halted-guest.js';
import { obstacleOf, qemuVersionOf, type Platform } from './platform.js';
import { VCPUS, sleepsPerVcpu, type MachineCost } from './table.js';

const DIST = join(PROJECT, 'dist');

interface Context {
  readonly testbed: Testbed;
  readonly platform: Platform;
  readonly settings: Settings;
  readonly results: Results;
  readonly progress: (text: string) => void;
}

interface Part extends Platform {
  readonly name: string;
  readonly title: string;
  readonly run: (context: Context) => Promise<void>;
}

const each = (costs: readonly CheckpointCost[], key: keyof CheckpointCost): number[] =>
  costs.map((cost) => cost[key]);

async function fillTable({ testbed, platform, settings, results, progress }: Context): Promise<void> {
  const { accel, system } = platform;
  const qemu = await qemuVersionOf(testbed, platform);
  const cells = (Object.keys(MACHINE_TYPES) as Chipset[]).flatMap((chipset) =>
    VCPUS.map((vcpus) => ({ chipset, vcpus, rounds: [] as CheckpointCost[] })),
  );
  for (let round = 0; round < settings.rounds; round += 1) {
    progress(`(round ${round + 1} of ${settings.rounds})`);
    for (const { chipset, vcpus, rounds } of orderOf(cells, round))
      rounds.push(await measureHalted(testbed, { accel, system, chipset, vcpus, dist: DIST }));
  }
  const costs = cells.map(({ chipset, vcpus, rounds }): MachineCost => {
    const label = `QEMU ${qemu}, ${accel.toUpperCase()}, ${chipset}, ${vcpus} vCPU: pause`;
    results.record(label, 'µs', each(rounds, 'pause_us'));
    const middle = (key: keyof CheckpointCost): number => median(each(rounds, key));
    const cost = { pause_us: middle('pause_us'), cpu_us: middle('cpu_us'), sleeps: middle('sleeps') };
    return { qemu, accel, chipset, vcpus, ...cost };
  });
  results.machines.push(...costs);
  if (accel === 'kvm' && system === 'local')
    results.figure('kvm_vcpu_sleeps', sleepsPerVcpu(costs.filter(({ chipset }) => chipset === 'q35')));
}

/** Each round starts new processes, because their placement on the CPUs changes the result. */
async function compareWithRelease({
  testbed,
  platform,
  settings,
  results,
  progress,
}: Context): Promise<void> {
  const release = { label: `release ${LAST_RELEASE}`, dist: releaseDist(), costs: [] as CheckpointCost[] };
  const current = { label: 'this build', dist: DIST, costs: [] as CheckpointCost[] };
  for (let round = 0; round < settings.rounds; round += 1) {
    for (const { label, dist, costs } of orderOf([release, current], round)) {
      progress(`(round ${round + 1} of ${settings.rounds}: ${label})`);
      costs.push(await measureHalted(testbed, { ...platform, chipset: 'q35', vcpus: 8, dist }));
    }
  }
  for (const { label, costs } of [release, current]) {
    results.record(`${label}: reported pause`, 'µs', each(costs, 'pause_us'));
    results.record(`${label}: sleeps of QEMU's main thread`, 'per checkpoint', each(costs, 'sleeps'));
    results.record(`${label}: QEMU's CPU time`, 'µs per checkpoint', each(costs, 'cpu_us'));
  }
  const ratio = ratios(each(current.costs, 'cpu_us'), each(release.costs, 'cpu_us'));
  results.rows.push({ what: "QEMU's CPU time", unit: `× ${release.label}`, guarded: ratio });
  results.figure('kvm_cpu_release_ratio', ratio.median);
}

export const MACHINES: readonly Part[] = [
  { name: 'machines-tcg', title: 'pauses under TCG', accel: 'tcg', system: 'local', run: fillTable },
  { name: 'machines-kvm', title: 'pauses under KVM', accel: 'kvm', system: 'local', run: fillTable },
  {
    name: 'machines-tcg-debian-13',
    title: "pauses under TCG, with Debian 13's QEMU",
    accel: 'tcg',
    system: 'debian-13',
    run: fillTable,
  },
  {
    name: 'machines-kvm-debian-13',
    title: "pauses under KVM, with Debian 13's QEMU",
    accel: 'kvm',
    system: 'debian-13',
    run: fillTable,
  },
  {
    name: 'machines-release',
    title: "QEMU's CPU time, relative to the last release",
    accel: 'kvm',
    system: 'local',
    run: compareWithRelease,
  },
];

export async function measureMachines(testbed: Testbed, wanted: Arguments, reporter: Reporter): Promise<Run> {
  const runner = new BenchmarkRunner(reporter);
  const { results, failures } = runner;
  const { settings } = wanted;
  const accels = new Set<string>();
  for (const part of MACHINES.filter(({ name }) => isWanted(wanted, name))) {
    const obstacle = await obstacleOf(part);
    if (obstacle !== undefined) {
      reporter.say(`skipping ${part.name}: ${obstacle}`);
      results.missing(part.name, obstacle);
      continue;
    }
    results.accel = [...accels.add(part.accel)].join(', ');
    await runner.make(part, (_, progress) =>
      part.run({ testbed, platform: part, settings, results, progress }),
    );
  }
  return { results, failures };
}
