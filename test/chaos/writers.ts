// Keeps the guest writing during a whole run. Detects unrequested boots and lost writes, also between the steps.
import { BACKEND_NAMES, WriteVerifier, type BackendName } from '../lab/traffic/write-verifier.js';
import type { DiskMode, ProtectedGuest } from '../scenarios/protected-guest.js';
import { assertNoFileSystemErrors, shutDownAndCheckDisk, waitForEqualCopies } from './databases.js';

/** The disk mode of the database guest, or the replicated image of the small guest. */
type Disk = DiskMode | { readonly image: string };

export class Writers {
  readonly #guest: ProtectedGuest;
  readonly #disk: Disk;
  readonly #pause_s: number;
  #verifiers: readonly WriteVerifier[] = [];
  #promotions = 0;
  /** The first boot is requested. */
  #boots = 1;

  private constructor(guest: ProtectedGuest, disk: Disk, pause_s: number) {
    this.#guest = guest;
    this.#disk = disk;
    this.#pause_s = pause_s;
  }

  /** Each writer pauses for `pause_s` after each entry. */
  static async start(guest: ProtectedGuest, disk: Disk, pause_s: number): Promise<Writers> {
    // As in traffic.c, cap the retransmission backoff of the writers. Kernels before Linux 6.15 lack this setting.
    await guest.lab.client.exec(['sh', '-c', 'echo 5000 >/proc/sys/net/ipv4/tcp_rto_max_ms']);
    const writers = new Writers(guest, disk, pause_s);
    await writers.#openVerifiers();
    return writers;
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
    if (typeof this.#disk === 'string') await shutDownAndCheckDisk(this.#guest, this.#disk);
    else await waitForEqualCopies(this.#guest.lab, this.#disk.image);
    const writes = this.#verifiers.reduce((sum, { entries }) => sum + entries, 0);
    return `${this.#boots} requested boots and no other; all ${writes} acknowledged writes are on both nodes`;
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
      await Promise.all(this.#verifiers.map((verifier) => verifier.waitForEntries(2)));
      if ((await this.#guest.promotions()) === this.#promotions) return;
    }
    await Promise.all(
      this.#verifiers.map((verifier) => (mayHaveRebooted ? verifier.closeAfterOutage() : verifier.close())),
    );
    if (typeof this.#disk === 'string') await assertNoFileSystemErrors(this.#guest.lab);
    await this.#openVerifiers();
  }

  async #openVerifiers(): Promise<void> {
    const names: readonly BackendName[] = typeof this.#disk === 'string' ? BACKEND_NAMES : ['file'];
    this.#promotions = await this.#guest.promotions();
    this.#verifiers = await Promise.all(
      names.map((name, index) =>
        WriteVerifier.open(this.#guest.lab, name, {
          pause_s: this.#pause_s,
          first: this.#verifiers[index]?.entries,
        }),
      ),
    );
  }
}
