// Runs the steps of `--admin` while the guest keeps writing.
import type { DiskMode, ProtectedGuest } from '../../scenarios/protected-guest.js';
import type { FaultContext } from '../fault.js';
import { injectFault, type Outcome } from '../inject.js';
import { Writers } from '../writers.js';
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
  readonly #writers: Writers;

  private constructor(guest: ProtectedGuest, disk: DiskMode | undefined, writers: Writers) {
    this.#guest = guest;
    this.#disk = disk;
    this.#writers = writers;
  }

  static async start(guest: ProtectedGuest, options: GuestOptions): Promise<AdminSession> {
    await createResources(guest, options);
    const { disk } = options;
    return new AdminSession(guest, disk, await Writers.start(guest, disk ?? { image: IMAGE }, WRITE_PAUSE_S));
  }

  async run({ fault, ...timing }: AdminStep): Promise<Outcome> {
    const disk_mode = this.#disk ?? 'replicated';
    const allowMove = () => void (step.then = 'either');
    const admin = (context: FaultContext) => ({ ...context, shell: context.primary, disk_mode, allowMove });
    const begin = (context: FaultContext) => fault.begin(admin(context));
    const end = async (context: FaultContext) => fault.end?.(admin(context));
    const step = { ...fault, begin, end };
    const outcome = await injectFault(this.#guest, step, { ...timing, pace: PACE });
    await this.#writers.check(fault.mayReboot === true);
    return outcome;
  }

  finish(): Promise<string> {
    return this.#writers.finish();
  }
}
