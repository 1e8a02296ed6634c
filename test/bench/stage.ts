// The benchmark fixture: a protected guest and an identical unprotected guest.
import { join } from 'node:path';
import type { SyncMode } from './arguments.js';
import type { Subject } from './rounds.js';
import { copySystem, layDisks } from './yard/disks.js';
import { BenchEngine } from './yard/engine.js';
import { startMirrored } from './yard/mirrored-guest.js';
import { addressOf, aloneLike, macOf, specOf, type Machine } from './yard/machine.js';
import { Pair, guestAnswers, guestIsUp } from './yard/pair.js';
import { PlainGuest } from './yard/plain-guest.js';
import type { Yard } from './yard/yard.js';

/** A guest that does not reply within this time is considered stalled. */
const SILENCE_MS = 20_000;

const nothing = (): Promise<void> => Promise.resolve();

export interface StageOptions {
  readonly sync_mode: SyncMode | undefined;
  /** Adds a third guest whose engine never has a replica. */
  readonly withSolo: boolean;
  /** Reports the restart of an unprotected guest. */
  readonly say: (text: string) => void;
}

export class Stage {
  readonly yard: Yard;
  readonly pair: Pair;
  readonly #machine: Machine;
  readonly #say: (text: string) => void;
  readonly #plain: PlainGuest;
  #solo: BenchEngine | undefined;
  /** An unprotected guest that uses blockdev-mirror, for comparison with replicated disks. */
  #mirrored: PlainGuest | undefined;

  private constructor(yard: Yard, machine: Machine, pair: Pair, plain: PlainGuest, options: StageOptions) {
    this.yard = yard;
    this.pair = pair;
    this.#machine = machine;
    this.#say = options.say;
    this.#plain = plain;
  }

  /** Boots the protected guest and the guests that it is compared with. */
  static async set(yard: Yard, machine: Machine, options: StageOptions): Promise<Stage> {
    await layDisks(yard.run, machine);
    const disk = machine.disk_mode && join(yard.run, `${machine.name}-plain.img`);
    if (disk !== undefined) await copySystem(disk);
    const pair = await Pair.boot(yard, machine, options.sync_mode);
    const { qemu_pid } = await pair.primary.status();
    const plain = await PlainGuest.start(yard, {
      ...{ name: `p${machine.name}`, host: 'n1', like: qemu_pid ?? 0, disk },
      mac: macOf(machine.number + 1),
      address: addressOf(machine.number + 1),
    });
    const stage = new Stage(yard, machine, pair, plain, options);
    await guestIsUp(yard, plain.address);
    await plain.rest();
    // Like a replicated disk, the mirror writes all data twice.
    if (machine.disk_mode === 'replicated') {
      stage.#mirrored = await startMirrored(yard, machine, qemu_pid ?? 0);
      await stage.#mirrored.rest();
    }
    if (options.withSolo) stage.#solo = await bootSolo(yard, machine);
    await pair.protect();
    return stage;
  }

  get plain(): Subject {
    return this.#unprotected('plain', this.#plain);
  }

  #unprotected(name: string, guest: PlainGuest): Subject {
    return {
      ...{ name, address: guest.address },
      wake: () => guest.wake(),
      rest: () => guest.rest(),
      revive: () => this.#revived(`unprotected guest (${name})`, guest.address, () => guest.reboot()),
    };
  }

  /** The protected guest cannot be paused. While idle, it takes ten checkpoints per second. */
  get guarded(): Subject {
    // Never restart it: a stalled protected guest must fail the benchmark.
    const revive = (): Promise<boolean> => Promise.resolve(false);
    return { name: 'guarded', address: this.pair.address, wake: nothing, rest: nothing, revive };
  }

  get #alone(): Subject {
    const address = addressOf(aloneLike(this.#machine).number);
    const revive = (): Promise<boolean> =>
      this.#revived('solo guest', address, async () => {
        await this.#solo?.kill();
        this.#solo = await bootSolo(this.yard, this.#machine);
      });
    return { name: 'solo', address, wake: nothing, rest: nothing, revive };
  }

  /** The unprotected and protected guests, plus the solo and mirrored guests if present. */
  get subjects(): Subject[] {
    const solo = this.#solo ? [this.#alone] : [];
    // A restart would lose the mirror job.
    const revive = (): Promise<boolean> => Promise.resolve(false);
    const mirrored = this.#mirrored ? [{ ...this.#unprotected('mirrored', this.#mirrored), revive }] : [];
    return [this.plain, ...solo, ...mirrored, this.guarded];
  }

  /**
   * Reboots the guest if its network has stalled. Under TCG this can happen to an unprotected guest with one vCPU
   * (docs/limitations.md).
   */
  async #revived(what: string, address: string, reboot: () => Promise<void>): Promise<boolean> {
    if (await guestAnswers(this.yard, address, SILENCE_MS)) return false;
    this.#say(`the ${what} is unresponsive; rebooting it and repeating the round`);
    await reboot();
    await guestIsUp(this.yard, address);
    return true;
  }

  async clear(): Promise<void> {
    await this.#solo?.kill();
    await this.#plain.end();
    await this.#mirrored?.end();
    await this.pair.end();
  }
}

async function bootSolo(yard: Yard, machine: Machine): Promise<BenchEngine> {
  const alone = aloneLike(machine);
  const solo = await BenchEngine.start(
    yard,
    'n1',
    await specOf({ machine: alone, host: 'n1', run: yard.run }),
  );
  await solo.promote('cold', 1);
  await guestIsUp(yard, addressOf(alone.number));
  return solo;
}
