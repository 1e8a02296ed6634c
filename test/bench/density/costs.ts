// Turns the rounds of the comparison with the last release into rows and metrics. Pure.
import { LABELS, SIDES, recordRatios, type Side } from '../releases.js';
import type { Results } from '../report/results.js';
import { summarize } from '../statistics.js';
import { FAILOVER_SPAN_S, type Failover } from './failover.js';
import { VM_CPU, VM_MEMORY, type IdleCost } from './idle.js';
import { PARTS, total, type Part, type Usage } from './usage.js';

/** One round of one build. */
export interface Cost {
  readonly idle: IdleCost;
  /** The guest under VirtualDomain in the same period. */
  readonly plain: IdleCost;
  readonly failover: Pick<Failover, 'cpu_s' | 'gaps_ms'>;
}

const PLAIN_CPU: readonly Part[] = ['actions', 'libvirt', 'qemu'];
const KEMARI_CPU: readonly Part[] = ['actions', 'supervisors', 'children', 'engines'];

export function recordCosts(results: Results, costs: Readonly<Record<Side, readonly Cost[]>>): void {
  /** Records both builds and the ratios of their rounds. Returns the median ratio. */
  const compare = (title: string, unit: string, of: (cost: Cost) => number): number => {
    const sides = { release: costs.release.map(of), current: costs.current.map(of) };
    return recordRatios(results, unit, new Map([[title, sides]]))[0] ?? NaN;
  };
  /** A part can be zero, so it has no ratio. */
  const recordParts = (
    title: string,
    unit: string,
    parts: readonly Part[],
    of: (cost: Cost) => Usage,
  ): void => {
    for (const part of parts)
      for (const side of SIDES)
        results.record(
          `${title}, ${PARTS[part]}: ${LABELS[side]}`,
          unit,
          costs[side].map((cost) => of(cost)[part]),
        );
  };
  const currentMedian = (of: (cost: Cost) => number): number => summarize(costs.current.map(of)).median;

  const idleCpu = ({ idle }: Cost): number => total(idle.cpu_percent, VM_CPU);
  recordParts('idle CPU per VM', '%', [...VM_CPU, 'witness', 'cluster'], ({ idle }) => idle.cpu_percent);
  results.figure(
    'idle_cpu_release_ratio',
    compare('idle CPU per VM, QEMU and Kemari on the nodes', '%', idleCpu),
  );
  results.figure('idle_cpu_percent', currentMedian(idleCpu));

  const addedMemory = ({ idle, plain }: Cost): number =>
    total(idle.memory_mib, VM_MEMORY) - plain.memory_mib.qemu;
  recordParts('private memory per VM', 'MiB', VM_MEMORY, ({ idle }) => idle.memory_mib);
  results.figure(
    'idle_memory_release_ratio',
    compare('private memory per VM above plain QEMU', 'MiB', addedMemory),
  );
  results.figure('idle_added_memory_mib', currentMedian(addedMemory));

  const title = `failover CPU per VM in ${FAILOVER_SPAN_S} s`;
  const failoverCpu = (parts: readonly Part[]) => (cost: Cost) => total(cost.failover.cpu_s, parts);
  recordParts(title, 's', [...VM_CPU, 'cluster'], ({ failover }) => failover.cpu_s);
  compare(`${title}, Kemari alone`, 's', failoverCpu(KEMARI_CPU));
  results.figure(
    'failover_cpu_release_ratio',
    compare(`${title}, all but QEMU`, 's', failoverCpu([...KEMARI_CPU, 'cluster'])),
  );
  compare('gap of the slowest VM', 'ms', ({ failover }) => Math.max(...failover.gaps_ms));

  recordPlain(
    results,
    SIDES.flatMap((side) => costs[side].map(({ plain }) => plain)),
  );
}

function recordPlain(results: Results, periods: readonly IdleCost[]): void {
  const record = (title: string, unit: string, of: (cost: IdleCost) => number): number =>
    results.record(`VirtualDomain: ${title}`, unit, periods.map(of)).median;
  for (const part of PLAIN_CPU)
    record(`idle CPU, ${PARTS[part]}`, '%', ({ cpu_percent }) => cpu_percent[part]);
  results.figure(
    'idle_plain_cpu_percent',
    record('idle CPU', '%', ({ cpu_percent }) => total(cpu_percent, PLAIN_CPU)),
  );
  record('private memory of QEMU', 'MiB', ({ memory_mib }) => memory_mib.qemu);
}
