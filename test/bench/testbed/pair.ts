// A protected guest with its primary and secondary engines.
import type { EngineStatus } from '../../../src/engine/messages.js';
import { waitFor } from '../../lab/wait-for.js';
import type { SyncMode } from '../arguments.js';
import { BenchEngine, type Usage } from './engine.js';
import { addressOf, macOf, specOf, type Machine } from './machine.js';
import type { Testbed } from './testbed.js';

const BOOT_TIMEOUT_MS = 180_000;
const PROBE_TIMEOUT_MS = 3000;
const IDLE_EPOCH_AGE_MS = 10_000;

export class Pair {
  readonly address: string;
  readonly mac: string;
  readonly #testbed: Testbed;
  readonly #machine: Machine;
  readonly #sync_mode: SyncMode | undefined;
  #primary: BenchEngine;
  #secondary: BenchEngine | undefined;
  #generation = 1;

  private constructor(
    testbed: Testbed,
    machine: Machine,
    sync_mode: SyncMode | undefined,
    primary: BenchEngine,
  ) {
    this.#testbed = testbed;
    this.#machine = machine;
    this.#sync_mode = sync_mode;
    this.#primary = primary;
    this.address = addressOf(machine.number);
    this.mac = macOf(machine.number);
  }

  /** Boots the guest unprotected on n1. */
  static async boot(testbed: Testbed, machine: Machine, sync_mode?: SyncMode): Promise<Pair> {
    const spec = await specOf({ machine, host: 'n1', run: testbed.run, sync_mode });
    const pair = new Pair(testbed, machine, sync_mode, await BenchEngine.start(testbed, 'n1', spec, machine));
    await pair.primary.promote('cold', 1);
    await guestIsUp(testbed, pair.address);
    return pair;
  }

  get primary(): BenchEngine {
    return this.#primary;
  }

  get secondary(): BenchEngine {
    if (!this.#secondary) throw new Error(`${this.#machine.name} has no replica`);
    return this.#secondary;
  }

  /** Starts the engine on the other host. The primary begins the initial sync automatically. */
  async startSecondary(): Promise<BenchEngine> {
    const host = this.#primary.host === 'n1' ? 'n2' : 'n1';
    const { run } = this.#testbed;
    const spec = await specOf({ machine: this.#machine, host, run, sync_mode: this.#sync_mode });
    return (this.#secondary = await BenchEngine.start(this.#testbed, host, spec, this.#machine));
  }

  /** Gives the guest a replica, and waits until it is complete. */
  async protect(): Promise<void> {
    await this.startSecondary();
    await this.#primary.reached('protected');
  }

  async killSecondary(): Promise<void> {
    await this.secondary.kill();
    this.#secondary = undefined;
  }

  async stopSecondary(): Promise<void> {
    await this.secondary.control.stop();
    await this.secondary.exited();
    this.#secondary = undefined;
  }

  /** Lets the guest run unprotected once the secondary is killed or stopped. */
  async runUnprotected(): Promise<void> {
    const isAlone = async () => {
      const { peer } = await this.#primary.status();
      return (peer.silent || !peer.connected) && peer;
    };
    const peer = await waitFor('the loss of the secondary', isAlone, { timeout_ms: 30_000, interval_ms: 10 });
    this.#generation += 1;
    // No fencing is needed, because nothing promotes this secondary.
    await this.#primary.control.enterSolo(this.#generation, peer.connections);
    await this.#primary.reached('solo');
  }

  /** Sends the commands that the supervisors send for protect=false. The secondary keeps running. */
  async turnOff(): Promise<void> {
    const { control } = this.#primary;
    const host = this.#primary.host === 'n1' ? 'n1' : 'n2';
    const { listen, transport } = await specOf({ machine: this.#machine, host, run: this.#testbed.run });
    await control.avoidPeer();
    const isClosed = async () => !(await this.secondary.status()).peer.connected;
    await waitFor('the end of the link', isClosed, { timeout_ms: 5000, interval_ms: 10 });
    await this.secondary.control.outdate(this.#generation);
    await this.runUnprotected();
    await control.setLink({ listen, peers: [], transport, key_replaced: false });
  }

  /** Replaces the sync link, as a change of the key does. The engines forget which blocks the secondary has. */
  async relink(): Promise<void> {
    const host = this.#primary.host === 'n1' ? 'n1' : 'n2';
    const { listen, peers, transport } = await specOf({
      machine: this.#machine,
      host,
      run: this.#testbed.run,
    });
    const before = (await this.#primary.status()).peer.connections;
    await this.#primary.control.setLink({ listen, peers, transport, key_replaced: true });
    const isReplaced = async () => {
      const { peer, state } = await this.#primary.status();
      return peer.connections > before && state === 'protected';
    };
    await waitFor('the new link', isReplaced, { timeout_ms: 30_000, interval_ms: 10 });
  }

  /** Kills the primary and returns the secondary, which may now be promoted. */
  async loseHost(): Promise<BenchEngine> {
    await this.#primary.kill();
    return this.secondary;
  }

  /** Promotes the secondary after `loseHost`. Returns the monotonic time of the promote command. */
  async failOver(): Promise<bigint> {
    const promoted = this.secondary;
    this.#generation += 1;
    const ordered_at = process.hrtime.bigint();
    await promoted.promote('hot', this.#generation);
    this.#primary = promoted;
    this.#secondary = undefined;
    return ordered_at;
  }

  /** Runs `load` and returns the engine statistics for that period. */
  async during<T>(load: () => Promise<T>): Promise<{ result: T; window: Window }> {
    const before = await this.#sample();
    const result = await load();
    const after = await this.#sample();
    return { result, window: windowOf(before, after) };
  }

  /** Like `during`, for work on another guest. This guest takes hardly any checkpoints meanwhile. */
  async idleDuring<T>(work: () => Promise<T>): Promise<{ result: T; window: Window }> {
    const { control } = this.#primary;
    const { limits } = await specOf({ machine: this.#machine, host: 'n1', run: this.#testbed.run });
    await control.setLimits({ ...limits, max_epoch_age_ms: IDLE_EPOCH_AGE_MS });
    return this.during(work).finally(() => control.setLimits(limits));
  }

  async #sample(): Promise<Sample> {
    const at_s = Number(process.hrtime.bigint()) / 1e9;
    const { control } = this.#primary;
    const [quantiles, primary, secondary] = await Promise.all([
      control.status(),
      this.#primary.usage(),
      this.secondary.usage(),
    ]);
    // Restarting the statistics also updates the counters.
    await control.restartStatistics();
    return { at_s, quantiles, counts: await control.status(), primary, secondary };
  }

  async end(): Promise<void> {
    await this.#secondary?.kill();
    await this.#primary.kill();
  }
}

interface Sample {
  readonly at_s: number;
  readonly quantiles: EngineStatus;
  readonly counts: EngineStatus;
  readonly primary: Usage;
  readonly secondary: Usage;
}

/** The statistics between two samples. */
export interface Window {
  readonly seconds: number;
  readonly checkpoints: number;
  readonly pages: number;
  readonly bytes: number;
  /** Holds the quantiles for this window. */
  readonly status: EngineStatus;
  /** CPU use as a fraction of one CPU. */
  readonly primary_cpu: number;
  readonly secondary_cpu: number;
  readonly primary_mib: number;
  readonly secondary_mib: number;
}

export function windowOf(before: Sample, after: Sample): Window {
  const seconds = after.at_s - before.at_s;
  const [from, to] = [before.counts, after.counts];
  const share = (early: Usage, late: Usage): number => (late.cpu_seconds - early.cpu_seconds) / seconds;
  return {
    seconds,
    checkpoints: to.checkpoints - from.checkpoints,
    pages: to.checkpoint_pages - from.checkpoint_pages,
    bytes: to.checkpoint_bytes - from.checkpoint_bytes,
    status: after.quantiles,
    primary_cpu: share(before.primary, after.primary),
    secondary_cpu: share(before.secondary, after.secondary),
    primary_mib: after.primary.own_mib,
    secondary_mib: after.secondary.own_mib,
  };
}

/** Whether the guest's service answers. */
export async function guestAnswers(testbed: Testbed, address: string, timeout_ms: number): Promise<boolean> {
  const { exit_code } = await testbed.client.exec([testbed.program('tell'), address, 'pages 0'], {
    timeout_ms,
  });
  return exit_code === 0;
}

/** Waits until the guest's service responds. */
export async function guestIsUp(testbed: Testbed, address: string): Promise<void> {
  await waitFor(`the guest at ${address} to boot`, () => guestAnswers(testbed, address, PROBE_TIMEOUT_MS), {
    timeout_ms: BOOT_TIMEOUT_MS,
  });
}
