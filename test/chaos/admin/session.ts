// Runs the steps of `--admin` while the guest keeps writing.
import type { DiskMode, ProtectedGuest } from '../../scenarios/protected-guest.js';
import type { FaultContext } from '../fault.js';
import type { GuestOptions } from '../guest.js';
import { SLOW_PACE } from '../inject.js';
import { injectAndCheckStatus, type CheckedOutcome } from '../status-check.js';
import { Writers } from '../writers.js';
import { createResources } from './cluster.js';
import type { AdminStep } from './plan.js';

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
    return new AdminSession(guest, disk, await Writers.start(guest, disk));
  }

  async run({ fault, ...timing }: AdminStep, power_cuts: boolean): Promise<CheckedOutcome> {
    const disk_mode = this.#disk ?? 'replicated';
    const allowMove = () => void (step.then = 'either');
    const admin = (context: FaultContext) => ({ ...context, shell: context.primary, disk_mode, allowMove });
    const begin = (context: FaultContext) => fault.begin(admin(context));
    const end = async (context: FaultContext) => fault.end?.(admin(context));
    const step = { ...fault, begin, end };
    const outcome = await injectAndCheckStatus(this.#guest, step, { ...timing, pace: SLOW_PACE, power_cuts });
    await this.#writers.check(fault.mayReboot === true);
    return outcome;
  }

  finish(): Promise<string> {
    return this.#writers.finish();
  }
}
