// Runs a guest unprotected and then with each tracker strategy. The columns run in turn, which saves memory.
import type { BenchmarkRunner } from '../runner.js';
import type { Settings } from '../settings.js';
import { bootWithDisks, createPlainDisk } from '../testbed/disks.js';
import { addressOf, macOf, type Machine } from '../testbed/machine.js';
import { guestIsUp, type Pair } from '../testbed/pair.js';
import { PlainGuest } from '../testbed/plain-guest.js';
import type { Testbed } from '../testbed/testbed.js';
import type { PreparedMachine } from './guests.js';
import type { Guest } from './programs.js';
import type { Strategy } from './selection.js';

export interface Stage extends PreparedMachine {
  readonly testbed: Testbed;
  readonly settings: Settings;
  readonly runner: BenchmarkRunner;
}

/** Does work that all parts of a guest need. If it fails, they all fail, and the result is undefined. */
export type Step = <T>(title: string, work: () => Promise<T>) => Promise<T | undefined>;

export function stepOf({ runner, machine }: Stage, parts: readonly string[]): Step {
  const benchmarks = parts.map((name) => ({ name }));
  return (title, work) => runner.setUp(`${machine.name} guest: ${title}`, benchmarks, work);
}

function withStrategy(machine: Machine, strategy: Strategy): Machine {
  if (strategy === 'default-strategy') return machine;
  const environment = [...(machine.environment ?? []), 'KEMARI_TRACKER_STRATEGY=kvm'];
  return { ...machine, name: `k${machine.name}`, number: machine.number + 2, environment };
}

/**
 * Boots and prepares the guest on plain QEMU, and stops it after `measure`.
 * @param like the process id of the QEMU whose command line the guest uses
 */
export async function withUnprotected<T>(
  { testbed, machine, prepare }: Stage,
  like: number,
  measure: (guest: Guest) => Promise<T>,
): Promise<T> {
  const address = addressOf(machine.number + 1);
  const mac = macOf(machine.number + 1);
  const disk = await createPlainDisk(testbed.run, machine);
  const name = `p${machine.name}`;
  const plain = await PlainGuest.start(testbed, { name, host: 'n1', like, address, mac, disk });
  try {
    await guestIsUp(testbed, address);
    await prepare({ testbed, address });
    return await measure({ testbed, address });
  } finally {
    await plain.end();
  }
}

/** A guest that has booted, but is neither prepared nor protected. */
export interface BootedColumn {
  readonly pair: Pair;
  readonly column: Strategy;
  readonly machine: Machine;
  /** The process id of the engine's QEMU. */
  readonly like: number;
}

/** Boots the guest with each strategy in turn, until `measure` returns false. */
export async function forEachColumn(
  stage: Stage,
  step: Step,
  strategies: readonly Strategy[],
  measure: (booted: BootedColumn) => Promise<boolean>,
): Promise<void> {
  for (const column of strategies) {
    const machine = withStrategy(stage.machine, column);
    const pair = await step(`boot, ${column}`, () => bootWithDisks(stage.testbed, machine));
    if (!pair) return;
    try {
      const { accel, qemu_pid } = await pair.primary.status();
      stage.runner.results.accel = accel;
      if (!(await measure({ pair, column, machine, like: qemu_pid ?? 0 }))) return;
    } finally {
      await step('stop', () => pair.end());
    }
  }
}
