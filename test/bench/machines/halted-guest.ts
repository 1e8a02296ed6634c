// Measures the checkpoints of a protected guest whose firmware only halts.
import { mkdtemp, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import type { EngineSpec } from '../../../src/config/engine-spec.js';
import { BenchEngine } from '../testbed/engine.js';
import { SMALL, specOf, syncKeyOf, type Machine } from '../testbed/machine.js';
import type { Testbed } from '../testbed/testbed.js';
import { wrapperOf, type Platform } from './platform.js';
import { qemuUsage, type QemuUsage } from './usage.js';

const HALTED: Machine = { ...SMALL, name: 'halted', number: 100 };
const INTERVAL_MS = 10;
/** Many short rounds keep changes of the machine's speed out of the comparisons. */
const WARM_UP_MS = 100;
const MEASURED_MS = 500;
const FIRMWARE_BYTES = 256 * 1024;
/** A CPU starts 16 bytes below the end of the firmware. */
const RESET_VECTOR = FIRMWARE_BYTES - 16;
/** `hlt`, and a jump back to it. */
const HALT_LOOP = [0xf4, 0xeb, 0xfd];

export const MACHINE_TYPES = { i440FX: 'pc-i440fx-7.2', q35: 'pc-q35-7.2' } as const;
export type Chipset = keyof typeof MACHINE_TYPES;

export interface HaltedGuest extends Platform {
  readonly chipset: Chipset;
  readonly vcpus: number;
  /** The folder with the engine and the preload library. */
  readonly dist: string;
}

/** The median pause, and QEMU's mean usage per checkpoint. */
export interface CheckpointCost extends QemuUsage {
  readonly pause_us: number;
}

async function specOn(
  host: 'n1' | 'n2',
  guest: HaltedGuest,
  folder: string,
  key: string,
): Promise<EngineSpec> {
  const spec = await specOf({ machine: HALTED, host, run: folder, sync_mode: 'interval' });
  const { accel, vcpus } = guest;
  return {
    ...spec,
    transport: { kind: 'tls', key },
    preload: join(guest.dist, 'libkemari_qemu.so'),
    tuning: { ...spec.tuning, interval_ms: INTERVAL_MS },
    machine: {
      ...spec.machine,
      ...{ accel, vcpus, type: MACHINE_TYPES[guest.chipset] },
      ...(accel === 'kvm' && { cpu: 'host,svm=off,vmx=off' }),
      // The engine requires a kernel, although this firmware never loads it.
      ...{ firmware: join(folder, 'halt.rom'), initrd: null, cmdline: '' },
    },
  };
}

async function observe(testbed: Testbed, primary: BenchEngine): Promise<CheckpointCost> {
  const sample = async (): Promise<QemuUsage & { readonly checkpoints: number }> => {
    // Restarting the statistics also updates the counters.
    await primary.control.restartStatistics();
    const { checkpoints, qemu_pid } = await primary.status();
    return { checkpoints, ...(await qemuUsage(testbed.host('n1'), qemu_pid ?? 0)) };
  };
  await sleep(WARM_UP_MS);
  const before = await sample();
  await sleep(MEASURED_MS);
  const { state, pause_us } = await primary.status();
  const after = await sample();
  if (state !== 'protected') throw new Error(`the guest is ${state} instead of protected`);
  if (!pause_us) throw new Error('no checkpoint occurred during the measurement');
  const checkpoints = after.checkpoints - before.checkpoints;
  return {
    pause_us: pause_us.p50,
    cpu_us: (after.cpu_us - before.cpu_us) / checkpoints,
    sleeps: (after.sleeps - before.sleeps) / checkpoints,
  };
}

/** Starts both engines, measures the primary, and ends them. */
export async function measureHalted(testbed: Testbed, guest: HaltedGuest): Promise<CheckpointCost> {
  // An engine must not find the files of an earlier guest.
  const folder = await mkdtemp(join(testbed.run, 'halted-'));
  const firmware = Buffer.alloc(FIRMWARE_BYTES);
  firmware.set(HALT_LOOP, RESET_VECTOR);
  await writeFile(join(folder, 'halt.rom'), firmware);
  const launch = { dist: guest.dist, wrapper: await wrapperOf(testbed, guest) };
  const engines: BenchEngine[] = [];
  const start = async (host: 'n1' | 'n2'): Promise<BenchEngine> => {
    const spec = await specOn(host, guest, folder, syncKeyOf(testbed.run));
    const engine = await BenchEngine.start(testbed, host, spec, launch);
    engines.unshift(engine);
    return engine;
  };
  try {
    const primary = await start('n1');
    await primary.promote('cold', 1);
    await start('n2');
    await primary.reached('protected');
    return await observe(testbed, primary);
  } finally {
    await Promise.allSettled(engines.map((engine) => engine.kill()));
  }
}
