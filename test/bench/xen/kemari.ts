// Measures the pauses of two engines that checkpoint a Xen guest at a fixed interval.
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import * as v from 'valibot';
import { engineSpec, type EngineSpec } from '../../../src/config/engine-spec.js';
import { guestCmdline, xenLibrary, type GuestKind } from '../../host-vm/xen/xen.js';
import { PROJECT } from '../../lab/project.js';
import { waitFor } from '../../lab/wait-for.js';
import { pausesOf, type Pauses } from '../report/checkpoints.js';
import { BenchEngine } from '../testbed/engine.js';
import { addressOf, diskOf, specOf } from '../testbed/machine.js';
import type { Testbed } from '../testbed/testbed.js';
import { INTERVAL_MS, MACHINE, WAIT, booted, createDisk } from './guest.js';

/** How the engine must suspend each kind of guest. */
const SUSPEND = { nopv: 'transparent', pv: 'cooperative' } as const;

async function specOn(host: 'n1' | 'n2', run: string, kind: GuestKind): Promise<EngineSpec> {
  const golden = JSON.parse(
    await readFile(join(PROJECT, 'test/contract/spec/engine-xen.json'), 'utf8'),
  ) as EngineSpec;
  const spec = await specOf({ machine: { ...MACHINE, name: kind }, host, run, sync_mode: 'interval' });
  const { qemu, type, cpu, accel } = golden.machine;
  return v.parse(engineSpec, {
    ...spec,
    xen: { ...golden.xen, domain: `kemari-${spec.resource}@${host}`, library: xenLibrary() },
    machine: {
      ...{ ...spec.machine, qemu, type, cpu, accel, xen: { pv_devices: true, tsc_mode: 'native' } },
      cmdline: await guestCmdline(kind, addressOf(MACHINE.number)),
      disks: spec.machine.disks.map((disk) => ({
        ...disk,
        name: 'xvda',
        bus: 'ide',
        properties: { bus: 'ide.0', unit: '0' },
      })),
    },
    tuning: { ...spec.tuning, interval_ms: INTERVAL_MS },
    limits: { ...spec.limits, ack_timeout_ms: 60_000, max_epoch_age_ms: 10_000 },
  });
}

/** Returns the pauses of the next `checkpoints` checkpoints or more. */
async function round(primary: BenchEngine, kind: GuestKind, checkpoints: number): Promise<Pauses> {
  // The client's timeout is meant for real hardware, and a pause in the host VM can exceed it.
  const restart = () => primary.control.restartStatistics().then(() => primary.status());
  const goal = (await waitFor('the status of the primary', restart, WAIT)).checkpoints + checkpoints;
  const isDone = async () => {
    const status = await primary.status();
    return (status.checkpoints >= goal || status.state !== 'protected') && status;
  };
  const status = await waitFor(`${checkpoints} checkpoints`, isDone, WAIT);
  if (status.state !== 'protected')
    throw new Error(`the guest is ${status.state} instead of protected: ${status.last_error ?? 'no error'}`);
  if (status.suspend !== SUSPEND[kind])
    throw new Error(
      `the engine reports the suspend method ${String(status.suspend)} instead of ${SUSPEND[kind]}`,
    );
  return pausesOf({ status });
}

/** The statistics omit the wait for a suspend that comes late, so such a checkpoint would improve the result. */
async function lateSuspends(primary: BenchEngine): Promise<number> {
  const log = await readFile(join(primary.runtime_dir, 'engine.log'), 'utf8');
  return log.split('the checkpoint waits for the Xen guest').length - 1;
}

/** Returns the pauses of each round. An additional first round is the warm-up. */
export async function kemariPauses(
  testbed: Testbed,
  kind: GuestKind,
  rounds: number,
  checkpoints: number,
): Promise<Pauses[]> {
  await createDisk(diskOf(testbed.run, { ...MACHINE, name: kind }, 'n1'));
  const engines: BenchEngine[] = [];
  try {
    const spec = await specOn('n1', testbed.run, kind);
    const primary = await BenchEngine.start(testbed, 'n1', spec);
    engines.push(primary);
    await primary.promote('cold', 1);
    await booted(spec.machine.console_log);
    engines.push(await BenchEngine.start(testbed, 'n2', await specOn('n2', testbed.run, kind)));
    await waitFor('the initial sync', async () => (await primary.status()).state === 'protected', WAIT);
    await round(primary, kind, checkpoints);
    const lateBefore = await lateSuspends(primary);
    const pauses: Pauses[] = [];
    while (pauses.length < rounds) pauses.push(await round(primary, kind, checkpoints));
    if ((await lateSuspends(primary)) > lateBefore)
      throw new Error('the guest took more than 3 s to suspend itself; repeat the run on an idle machine');
    return pauses;
  } finally {
    for (const engine of engines) await engine.kill();
  }
}
