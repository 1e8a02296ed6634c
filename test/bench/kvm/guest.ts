// The protected guest of the KVM benchmark: 128 MiB, one vCPU, a virtio NIC and an idle virtio disk.
import { readFile, truncate, writeFile } from 'node:fs/promises';
import type { EngineSpec } from '../../../src/config/engine-spec.js';
import type { EngineStatus } from '../../../src/engine/messages.js';
import { isInHostVm } from '../../host-vm/host-vm.js';
import { waitFor } from '../../lab/wait-for.js';
import { SERVICE_PORT } from '../loads.js';
import { BenchEngine } from '../testbed/engine.js';
import { addressOf, diskOf, specOf, type Machine } from '../testbed/machine.js';
import type { Testbed } from '../testbed/testbed.js';

const MACHINE: Machine = {
  name: 'kvm',
  image: 'guest',
  memory_mib: 128,
  vcpus: 1,
  number: 50,
  disk_mode: 'shared',
};
const ADDRESS = addressOf(MACHINE.number);
const DISK_BYTES = 16 << 20;
const TIMEOUT_MS = 1_800_000;
/** Polling takes CPU time from the guest in the host VM. On hardware, a long interval would fill the trace buffer. */
const WAIT = { timeout_ms: TIMEOUT_MS, interval_ms: isInHostVm() ? 2000 : 50 };

/** The epoch limits are wide, so that the guest can answer a request within one epoch even in the host VM. */
async function specOn(host: 'n1' | 'n2', run: string): Promise<EngineSpec> {
  const spec = await specOf({ machine: MACHINE, host, run });
  const cmdline = `console=ttyS0 quiet panic=-1 init_on_alloc=0 no_timer_check mitigations=off cryptomgr.notests kemari.ip=${ADDRESS}/24`;
  return {
    ...spec,
    machine: { ...spec.machine, accel: 'kvm', cmdline },
    tuning: { ...spec.tuning, paused_max_percent: 20 },
    limits: { ...spec.limits, ack_timeout_ms: 60_000, max_epoch_age_ms: 500, max_epoch_bytes: 256 << 20 },
  };
}

export class KvmGuest {
  readonly #testbed: Testbed;
  readonly #primary: BenchEngine;

  private constructor(testbed: Testbed, primary: BenchEngine) {
    this.#testbed = testbed;
    this.#primary = primary;
  }

  /** Boots the guest and waits until it is protected. */
  static async start(testbed: Testbed): Promise<KvmGuest> {
    const disk = diskOf(testbed.run, MACHINE, 'n1');
    await writeFile(disk, '');
    await truncate(disk, DISK_BYTES);
    const spec = await specOn('n1', testbed.run);
    const primary = await BenchEngine.start(testbed, 'n1', spec);
    await primary.promote('cold', 1);
    const isReady = async () => (await readFile(spec.machine.console_log, 'utf8')).includes('READY');
    await waitFor('the guest to boot', isReady, WAIT);
    // The first request allocates the guest's working set, which is faster without a replica.
    await testbed.client.run([testbed.program('tell'), ADDRESS, 'pages 0'], WAIT);
    await BenchEngine.start(testbed, 'n2', await specOn('n2', testbed.run));
    await waitFor('the initial sync', async () => (await primary.status()).state === 'protected', WAIT);
    return new KvmGuest(testbed, primary);
  }

  /** The primary's status, with current counters. */
  async status(): Promise<EngineStatus> {
    const read = async () => {
      await this.#primary.control.restartStatistics();
      return this.#primary.status();
    };
    // The client's timeout is meant for real hardware, and a pause in the host VM can exceed it.
    return waitFor('the status of the primary', read, WAIT);
  }

  /** Waits until a counter of the primary has grown by `more`. */
  async advance(counter: 'checkpoints' | 'released_packets', more: number): Promise<void> {
    const goal = (await this.status())[counter] + more;
    await waitFor(`${more} more ${counter}`, async () => (await this.status())[counter] >= goal, WAIT);
  }

  /** Repeats `request` on one connection while `work` runs. Each request waits for the previous reply. */
  async underLoad<T>(request: string, work: () => Promise<T>): Promise<T> {
    // `ask` runs until standard input closes. The script fails if `ask` has ended before that.
    const script = '"$@" >/dev/null & read -r; kill $!';
    const ask = [this.#testbed.program('ask'), ADDRESS, SERVICE_PORT, 1, 0, 2 * TIMEOUT_MS, request].map(
      String,
    );
    const { child } = await this.#testbed.client.start(['bash', '-c', script, 'load', ...ask]);
    const result = await work().finally(() => child.stdin.end());
    if ((await child).failed) throw new Error('the load generator ended during the measurement');
    return result;
  }
}
