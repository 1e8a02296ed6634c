// The benchmark fixture: a protected guest and an identical unprotected guest.
import type { SyncMode } from './arguments.js';
import type { Subject } from './rounds.js';
import { createDisks, createPlainDisk } from './testbed/disks.js';
import { BenchEngine, withPreload } from './testbed/engine.js';
import { diskAnswers } from './testbed/guest-shell.js';
import { startMirror, startMirrored } from './testbed/mirrored-guest.js';
import { addressOf, soloVariant, macOf, specOf, type Machine } from './testbed/machine.js';
import { Pair, guestAnswers, guestIsUp } from './testbed/pair.js';
import { PlainGuest } from './testbed/plain-guest.js';
import type { Testbed } from './testbed/testbed.js';

/** A guest that does not reply within this time is considered stalled. */
const SILENCE_MS = 20_000;

const nothing = (): Promise<void> => Promise.resolve();

export interface FixtureOptions {
  readonly sync_mode: SyncMode | undefined;
  /** Adds a third guest whose engine never has a replica. */
  readonly withSolo: boolean;
  /** Omits the guest with blockdev-mirror. */
  readonly withoutMirror?: boolean;
  /** Reports the restart of an unprotected guest. */
  readonly say: (text: string) => void;
  /** Checks the disk of a guest that has no shell. */
  readonly diskAnswers?: typeof diskAnswers;
}

export class Fixture {
  readonly testbed: Testbed;
  readonly pair: Pair;
  readonly #machine: Machine;
  readonly #say: (text: string) => void;
  readonly #diskAnswers: typeof diskAnswers;
  readonly #plain: PlainGuest;
  #solo: BenchEngine | undefined;
  /** An unprotected guest that uses blockdev-mirror, for comparison with replicated disks. */
  #mirrored: PlainGuest | undefined;

  private constructor(
    testbed: Testbed,
    machine: Machine,
    pair: Pair,
    plain: PlainGuest,
    options: FixtureOptions,
  ) {
    this.testbed = testbed;
    this.pair = pair;
    this.#machine = machine;
    this.#say = options.say;
    this.#diskAnswers = options.diskAnswers ?? diskAnswers;
    this.#plain = plain;
  }

  /** Boots the protected guest and the guests that it is compared with. */
  static async set(testbed: Testbed, machine: Machine, options: FixtureOptions): Promise<Fixture> {
    await createDisks(testbed.run, machine);
    const disk = await createPlainDisk(testbed.run, machine);
    const pair = await Pair.boot(testbed, machine, options.sync_mode);
    const { qemu_pid } = await pair.primary.status();
    const plain = await PlainGuest.start(testbed, {
      ...{ name: `p${machine.name}`, host: 'n1', like: qemu_pid ?? 0, disk },
      adapt: (command) => [...withPreload(machine.preload), ...command],
      mac: macOf(machine.number + 1),
      address: addressOf(machine.number + 1),
    });
    const fixture = new Fixture(testbed, machine, pair, plain, options);
    // Like a replicated disk, the mirror writes all data twice.
    if (machine.disk_mode === 'replicated' && !options.withoutMirror) {
      fixture.#mirrored = await startMirrored(testbed, machine, qemu_pid ?? 0);
      await fixture.#mirrored.pause();
    }
    await guestIsUp(testbed, plain.address);
    await plain.pause();
    if (options.withSolo) fixture.#solo = await bootSolo(testbed, machine);
    await pair.protect();
    return fixture;
  }

  get plain(): Subject {
    return this.#unprotected('plain', this.#plain);
  }

  #unprotected(name: string, guest: PlainGuest): Subject {
    return {
      ...{ name, address: guest.address },
      resume: () => guest.resume(),
      pause: () => guest.pause(),
      restartIfStalled: () =>
        this.#rebootIfStalled(`unprotected guest (${name})`, guest.address, async () => {
          await guest.reboot();
          if (guest !== this.#mirrored) return;
          await guestIsUp(this.testbed, guest.address);
          await startMirror(this.testbed, this.#machine);
        }),
    };
  }

  /** The protected guest cannot be paused. While idle, it takes ten checkpoints per second. */
  get guarded(): Subject {
    // Never restart it: a stalled protected guest must fail the benchmark.
    const restartIfStalled = (): Promise<boolean> => Promise.resolve(false);
    return { name: 'guarded', address: this.pair.address, resume: nothing, pause: nothing, restartIfStalled };
  }

  get #alone(): Subject {
    const address = addressOf(soloVariant(this.#machine).number);
    const restartIfStalled = (): Promise<boolean> =>
      this.#rebootIfStalled('solo guest', address, async () => {
        await this.#solo?.kill();
        this.#solo = await bootSolo(this.testbed, this.#machine);
      });
    return { name: 'solo', address, resume: nothing, pause: nothing, restartIfStalled };
  }

  /** The unprotected and protected guests, plus the solo and mirrored guests if present. */
  get subjects(): Subject[] {
    const solo = this.#solo ? [this.#alone] : [];
    const mirrored = this.#mirrored ? [this.#unprotected('mirrored', this.#mirrored)] : [];
    return [this.plain, ...solo, ...mirrored, this.guarded];
  }

  /** The process id of a subject's QEMU inside the testbed. */
  async qemuPid(name: 'plain' | 'mirrored' | 'guarded'): Promise<number> {
    const unprotected = name === 'plain' ? this.#plain : this.#mirrored;
    const pid = name === 'guarded' ? (await this.pair.primary.status()).qemu_pid : unprotected?.pid;
    if (!pid) throw new Error(`the ${name} guest is not running`);
    return pid;
  }

  /**
   * Reboots the guest if its network or disk has stalled. Under TCG this can happen to an unprotected guest with
   * one vCPU. The disk is affected only with ioeventfd (native/src/guest/qemu/command/virtio.rs).
   */
  async #rebootIfStalled(what: string, address: string, reboot: () => Promise<void>): Promise<boolean> {
    if (await this.#answers(address)) return false;
    this.#say(`the ${what} is unresponsive; rebooting it and repeating the round`);
    await reboot();
    await guestIsUp(this.testbed, address);
    return true;
  }

  async #answers(address: string): Promise<boolean> {
    if (!(await guestAnswers(this.testbed, address, SILENCE_MS))) return false;
    return this.#machine.disk_mode === undefined || this.#diskAnswers(this.testbed, address, SILENCE_MS);
  }

  async clear(): Promise<void> {
    await this.#solo?.kill();
    await this.#plain.end();
    await this.#mirrored?.end();
    await this.pair.end();
  }
}

async function bootSolo(testbed: Testbed, machine: Machine): Promise<BenchEngine> {
  const alone = soloVariant(machine);
  const solo = await BenchEngine.start(
    testbed,
    'n1',
    await specOf({ machine: alone, host: 'n1', run: testbed.run }),
  );
  await solo.promote('cold', 1);
  await guestIsUp(testbed, addressOf(alone.number));
  return solo;
}
