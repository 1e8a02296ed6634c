// The table of checkpoint costs by platform, chipset and number of vCPUs.
import Table from 'cli-table3';
import { PLAIN_STYLE } from '../report/table.js';
import type { CheckpointCost, HaltedGuest } from './halted-guest.js';

export const VCPUS = [1, 4, 8, 16] as const;

export interface MachineCost extends CheckpointCost, Pick<HaltedGuest, 'accel' | 'chipset' | 'vcpus'> {
  /** QEMU's version. */
  readonly qemu: string;
}

/** The sleeps that each vCPU adds between the first and the last of `costs`. */
export function sleepsPerVcpu(costs: readonly Pick<MachineCost, 'vcpus' | 'sleeps'>[]): number {
  const first = costs.at(0);
  const last = costs.at(-1);
  return first && last ? (last.sleeps - first.sleeps) / (last.vcpus - first.vcpus) : NaN;
}

function cellOf({ accel, pause_us, cpu_us }: MachineCost): string {
  const pause = (pause_us / 1000).toFixed(2);
  return accel === 'kvm' ? `${pause} (${(cpu_us / 1000).toFixed(2)})` : pause;
}

export function machinesTable(costs: readonly MachineCost[]): string {
  const table = new Table({ head: ['vCPUs', ...VCPUS.map(String)], style: PLAIN_STYLE });
  const labelOf = ({ qemu, accel, chipset }: MachineCost): string =>
    `QEMU ${qemu}, ${accel.toUpperCase()}, ${chipset}`;
  for (const label of new Set(costs.map(labelOf))) {
    const cells = VCPUS.map((vcpus) => costs.find((cost) => labelOf(cost) === label && cost.vcpus === vcpus));
    table.push([label, ...cells.map((cost) => (cost ? cellOf(cost) : ''))]);
  }
  return table.toString();
}
