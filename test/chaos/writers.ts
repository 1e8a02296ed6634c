// Keeps the guest writing during a whole run. Detects unrequested boots and lost writes, also between the steps.
import { BACKEND_NAMES, WriteVerifier, capBackoff, type BackendName } from '../lab/traffic/write-verifier.js';
import type { DiskMode, ProtectedGuest } from '../scenarios/protected-guest.js';
import {
  assertNoFileSystemErrors,
  bootAndRecount,
  shutDownAndCheckDisk,
  waitForEqualCopies,
} from './databases.js';
import { IMAGE } from './guest.js';

/** The pause after each entry leaves CPU time for the cluster, and limits the growth of the disk. */
const PAUSE_S = 0.15;

/** The small guest writes at most this much with that pause. */
export const DISK_MIB_PER_MINUTE = 2;

export class Writers {
  readonly #guest: ProtectedGuest;
  readonly #disk: DiskMode | undefined;
  #verifiers: readonly WriteVerifier[] = [];
  #promotions = 0;
  /** The first boot is requested. */
  #boots = 1;

  private constructor(guest: ProtectedGuest, disk: DiskMode | undefined) {
    this.#guest = guest;
    this.#disk = disk;
  }

  /** @param disk the disk mode of the database guest, or undefined for the small guest */
  static async start(guest: ProtectedGuest, disk: DiskMode | undefined): Promise<Writers> {
    await capBackoff(guest.lab);
    const writers = new Writers(guest, disk);
    await writers.#openVerifiers();
    return writers;
  }

  /** The number of acknowledged writes. */
  get entries(): number {
    return this.#verifiers.reduce((sum, { entries }) => sum + entries, 0);
  }

  /** Waits for `count` more entries of each writer. */
  async waitForEntries(count: number): Promise<void> {
    await Promise.all(this.#verifiers.map((verifier) => verifier.waitForEntries(count)));
  }

  /** Runs the checks that follow a step. */
  async check(mayHaveRebooted: boolean): Promise<void> {
    await this.#checkBoots(mayHaveRebooted);
    await this.#checkWrites(mayHaveRebooted);
  }

  /** Checks all writes once more and compares the copies of the disk. Returns a summary. */
  async finish(): Promise<string> {
    await Promise.all(this.#verifiers.map((verifier) => verifier.close()));
    await this.#checkBoots(false);
    const summary = `${this.#boots} requested boots and no other; all ${this.entries} acknowledged writes are on both nodes`;
    if (this.#disk === undefined) {
      await waitForEqualCopies(this.#guest.lab, IMAGE);
      return summary;
    }
    const image = await shutDownAndCheckDisk(this.#guest, this.#disk);
    if (this.#disk === 'shared') await bootAndRecount(this.#guest, this.#verifiers);
    return `${summary}; ${image}`;
  }

  async #checkBoots(isRequested: boolean): Promise<void> {
    const boots = await this.#guest.coldBoots();
    const allowed = this.#boots + (isRequested ? 1 : 0);
    if (boots > allowed)
      throw new Error(`unrequested boot: the guest has booted ${boots} times, not ${allowed}`);
    this.#boots = boots;
  }

  /** Reading all entries takes seconds, so it happens only when the guest has changed its disk or its memory. */
  async #checkWrites(mayHaveRebooted: boolean): Promise<void> {
    if (!mayHaveRebooted) {
      await this.waitForEntries(2);
      if ((await this.#guest.promotions()) === this.#promotions) return;
    }
    await Promise.all(
      this.#verifiers.map((verifier) => (mayHaveRebooted ? verifier.closeAfterOutage() : verifier.close())),
    );
    if (this.#disk !== undefined) await assertNoFileSystemErrors(this.#guest.lab);
    await this.#openVerifiers();
  }

  async #openVerifiers(): Promise<void> {
    const names: readonly BackendName[] = this.#disk !== undefined ? BACKEND_NAMES : ['file'];
    this.#promotions = await this.#guest.promotions();
    this.#verifiers = await Promise.all(
      names.map((name, index) =>
        WriteVerifier.open(this.#guest.lab, name, {
          pause_s: PAUSE_S,
          first: this.#verifiers[index]?.entries,
        }),
      ),
    );
  }
}
