// Runs the steps of `--admin` while the guest keeps writing. Detects unrequested boots and lost writes, also between
// the steps.
import { BACKEND_NAMES, WriteVerifier, type BackendName } from '../../lab/traffic/write-verifier.js';
import type { DiskMode, ProtectedGuest } from '../../scenarios/protected-guest.js';
import { assertNoFileSystemErrors, shutDownAndCheckDisk, waitForEqualCopies } from '../databases.js';
import type { FaultContext } from '../fault.js';
import { injectFault, type Outcome } from '../inject.js';
import { IMAGE, createResources, type GuestOptions } from './cluster.js';
import type { AdminStep } from './plan.js';

/** Pauses between requests leave CPU time for pcs, and limit the growth of the disk. */
const PACE = { interval_us: 20_000, replies: 5 };
const WRITE_PAUSE_S = 0.03;

/** The guest writes at most this much with that pause. */
export const DISK_MIB_PER_MINUTE = 8;

export class AdminSession {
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

  static async start(guest: ProtectedGuest, options: GuestOptions): Promise<AdminSession> {
    await createResources(guest, options);
    // As in traffic.c, cap the retransmission backoff of the writers. Kernels before Linux 6.15 lack this setting.
    await guest.lab.client.exec(['sh', '-c', 'echo 5000 >/proc/sys/net/ipv4/tcp_rto_max_ms']);
    const session = new AdminSession(guest, options.disk);
    await session.#openVerifiers();
    return session;
  }

  async run({ fault, ...timing }: AdminStep): Promise<Outcome> {
    const disk_mode = this.#disk ?? 'replicated';
    const allowMove = () => void (step.then = 'either');
    const admin = (context: FaultContext) => ({ ...context, shell: context.primary, disk_mode, allowMove });
    const begin = (context: FaultContext) => fault.begin(admin(context));
    const end = async (context: FaultContext) => fault.end?.(admin(context));
    const step = { ...fault, begin, end };
    const outcome = await injectFault(this.#guest, step, { ...timing, pace: PACE });
    await this.#checkBoots(fault.mayReboot === true);
    await this.#checkWrites(fault.mayReboot === true);
    return outcome;
  }

  /** Checks all writes once more and compares the copies of the disk. Returns a summary. */
  async finish(): Promise<string> {
    for (const verifier of this.#verifiers) await verifier.close();
    await this.#checkBoots(false);
    if (this.#disk === undefined) await waitForEqualCopies(this.#guest.lab, IMAGE);
    else await shutDownAndCheckDisk(this.#guest, this.#disk);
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
      for (const verifier of this.#verifiers) await verifier.waitForEntries(2);
      if ((await this.#guest.promotions()) === this.#promotions) return;
    }
    for (const verifier of this.#verifiers)
      await (mayHaveRebooted ? verifier.closeAfterOutage() : verifier.close());
    if (this.#disk !== undefined) await assertNoFileSystemErrors(this.#guest.lab);
    await this.#openVerifiers();
  }

  async #openVerifiers(): Promise<void> {
    const names: readonly BackendName[] = this.#disk === undefined ? ['file'] : BACKEND_NAMES;
    this.#promotions = await this.#guest.promotions();
    this.#verifiers = await Promise.all(
      names.map((name, index) =>
        WriteVerifier.open(this.#guest.lab, name, {
          pause_s: WRITE_PAUSE_S,
          first: this.#verifiers[index]?.entries,
        }),
      ),
    );
  }
}
