// The protected guests of the KVM benchmark. Each has one vCPU, a virtio NIC and an idle virtio disk.
import { readFile, truncate, writeFile } from 'node:fs/promises';
import type { EngineSpec } from '../../../src/config/engine-spec.js';
import type { EngineStatus } from '../../../src/engine/messages.js';
import { isInHostVm } from '../../host-vm/host-vm.js';
import { waitFor } from '../../lab/wait-for.js';
import { SERVICE_PORT } from '../loads.js';
import { pausesOf, type Pauses } from '../report/checkpoints.js';
import { BenchEngine } from '../testbed/engine.js';
import { addressOf, diskOf, specOf, type Machine } from '../testbed/machine.js';
import type { Testbed } from '../testbed/testbed.js';

const BASE = { image: 'guest', memory_mib: 128, vcpus: 1, disk_mode: 'shared' } as const;
/** A machine can be used only once, because its console log remains. */
export const KVM_MACHINES = {
  replies: { ...BASE, name: 'kvm', number: 50 },
  writes: { ...BASE, name: 'kvmwrite', number: 54 },
  scan: { ...BASE, name: 'kvmscan', number: 51, tracker: 'pagemap-scan' },
  log: { ...BASE, name: 'kvmlog', number: 52, tracker: 'kvm-log' },
  large: { ...BASE, name: 'kvmlarge', number: 53, tracker: 'kvm-log', memory_mib: 2048 },
} satisfies Record<string, Machine>;

const DISK_BYTES = 16 << 20;
const TIMEOUT_MS = 1_800_000;
/** Polling takes CPU time from the guest in the host VM. On hardware, a long interval would fill the trace buffer. */
const WAIT = { timeout_ms: TIMEOUT_MS, interval_ms: isInHostVm() ? 2000 : 50 };

/** The epoch limits are wide, so that the guest can answer a request within one epoch even in the host VM. */
async function specOn(machine: Machine, host: 'n1' | 'n2', run: string): Promise<EngineSpec> {
  const spec = await specOf({ machine, host, run });
  const cmdline = `console=ttyS0 quiet panic=-1 init_on_alloc=0 no_timer_check mitigations=off cryptomgr.notests kemari.ip=${addressOf(machine.number)}/24`;
  return {
    ...spec,
    machine: { ...spec.machine, accel: 'kvm', cmdline },
    tuning: { ...spec.tuning, paused_max_percent: 20 },
    limits: { ...spec.limits, ack_timeout_ms: 60_000, max_epoch_age_ms: 500, max_epoch_bytes: 256 << 20 },
  };
}

export class KvmGuest {
  readonly #testbed: Testbed;
  readonly #address: string;
  readonly #primary: BenchEngine;
  #secondary: BenchEngine | undefined;

  private constructor(testbed: Testbed, address: string, primary: BenchEngine) {
    this.#testbed = testbed;
    this.#address = address;
    this.#primary = primary;
  }

  /** Runs `work` with a protected guest. The trace includes all processes, so only one guest may run at a time. */
  static async use<T>(testbed: Testbed, machine: Machine, work: (guest: KvmGuest) => Promise<T>): Promise<T> {
    const disk = diskOf(testbed.run, machine, 'n1');
    await writeFile(disk, '');
    await truncate(disk, DISK_BYTES);
    const spec = await specOn(machine, 'n1', testbed.run);
    const guest = new KvmGuest(
      testbed,
      addressOf(machine.number),
      await BenchEngine.start(testbed, 'n1', spec),
    );
    try {
      await guest.#protect(spec.machine.console_log, await specOn(machine, 'n2', testbed.run));
      return await work(guest);
    } finally {
      await Promise.allSettled([guest.#secondary?.kill(), guest.#primary.kill()]);
    }
  }

  async #protect(console_log: string, secondary: EngineSpec): Promise<void> {
    const [testbed, primary] = [this.#testbed, this.#primary];
    await primary.promote('cold', 1);
    const isReady = async () => (await readFile(console_log, 'utf8')).includes('READY');
    await waitFor('the guest to boot', isReady, WAIT);
    // The first request allocates the guest's working set, which is faster without a replica.
    await testbed.client.run([testbed.program('tell'), this.#address, 'pages 0'], WAIT);
    this.#secondary = await BenchEngine.start(testbed, 'n2', secondary);
    await waitFor('the initial sync', async () => (await primary.status()).state === 'protected', WAIT);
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

  /** Returns the pauses of at least the next `count` checkpoints. */
  async pauses(count: number): Promise<Pauses> {
    const goal = (await this.status()).checkpoints + count;
    const atGoal = async () => {
      const status = await this.#primary.status();
      return status.checkpoints >= goal && status;
    };
    return pausesOf({ status: await waitFor(`${count} more checkpoints`, atGoal, WAIT) });
  }

  /** Repeats `request` on one connection while `work` runs. Each request waits for the previous reply. */
  async underLoad<T>(request: string, work: () => Promise<T>): Promise<T> {
    // `ask` runs until standard input closes. The script fails if `ask` has ended before that.
    const script = '"$@" >/dev/null & read -r; kill $!';
    const ask = [
      this.#testbed.program('ask'),
      this.#address,
      SERVICE_PORT,
      1,
      0,
      2 * TIMEOUT_MS,
      request,
    ].map(String);
    const { child } = await this.#testbed.client.start(['bash', '-c', script, 'load', ...ask]);
    const result = await work().finally(() => child.stdin.end());
    if ((await child).failed) throw new Error('the load generator ended during the measurement');
    return result;
  }
}
