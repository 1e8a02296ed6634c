// Runs the steps of `--admin` while the guest keeps writing.
import type { SiteStop } from '../../lab/site.js';
import { DISTANT_BLOCKS_MIB, DistantBlocks } from '../../lab/traffic/distant-blocks.js';
import type { DiskMode, ProtectedGuest } from '../../scenarios/protected-guest.js';
import type { FaultContext } from '../fault.js';
import type { GuestOptions } from '../guest.js';
import { SLOW_PACE, injectFault } from '../inject.js';
import { checkAfterStep, injectChecked, type CheckedOutcome, type StatusCheck } from '../status-check.js';
import { Writers } from '../writers.js';
import type { AdminContext } from './action.js';
import { createResources } from './cluster.js';
import type { AdminStep } from './plan.js';
import { assertEqualDisks, restartOfCluster } from './restart.js';

export class AdminSession {
  readonly #guest: ProtectedGuest;
  readonly #disk: DiskMode | undefined;
  readonly #writers: Writers;
  readonly #blocks: DistantBlocks;

  private constructor(
    guest: ProtectedGuest,
    disk: DiskMode | undefined,
    writers: Writers,
    blocks: DistantBlocks,
  ) {
    this.#guest = guest;
    this.#disk = disk;
    this.#writers = writers;
    this.#blocks = blocks;
  }

  static async start(guest: ProtectedGuest, options: GuestOptions): Promise<AdminSession> {
    const { disk, disk_mib = 0 } = options;
    await createResources(guest, { ...options, disk_mib: disk_mib + DISTANT_BLOCKS_MIB });
    const blocks = new DistantBlocks(guest.lab, disk_mib);
    return new AdminSession(guest, disk, await Writers.start(guest, disk), blocks);
  }

  async run({ fault, restart, ...timing }: AdminStep, power_cuts: boolean): Promise<CheckedOutcome> {
    const checks: StatusCheck[] = [];
    const deferred: (() => Promise<unknown>)[] = [];
    const admin = (context: FaultContext): AdminContext => ({
      ...context,
      shell: context.primary,
      disk_mode: this.#disk ?? 'replicated',
      allowMove: () => void (step.then = 'either'),
      writeDistantBlock: async () => this.#disk ?? this.#blocks.write(),
      recordCheck: (refusal) => void checks.push({ when: 'during the fault', refusal, gap_ms: null }),
      afterRestart: (work) => void deferred.push(work),
    });
    const begin = (context: FaultContext) => fault.begin(admin(context));
    const end = async (context: FaultContext) => fault.end?.(admin(context));
    const step = { ...fault, begin, end };
    const outcome = await injectChecked(this.#guest, step, { ...timing, pace: SLOW_PACE, power_cuts });
    if (restart === undefined) checks.push(await checkAfterStep(this.#guest, power_cuts));
    await this.#writers.check(fault.mayReboot === true);
    if (restart !== undefined) checks.push(await this.#restart(restart));
    for (const work of deferred) await work();
    return { ...outcome, status_checks: [...outcome.status_checks, ...checks] };
  }

  finish(): Promise<string> {
    return this.#writers.finish();
  }

  async #restart(restart: SiteStop): Promise<StatusCheck> {
    try {
      await injectFault(this.#guest, restartOfCluster(restart), { holds_ms: 0, pace: SLOW_PACE });
      await this.#writers.check(true);
      await this.#blocks.check();
      if (this.#disk !== 'shared') await assertEqualDisks(this.#guest);
    } catch (cause) {
      const why = cause instanceof Error ? cause.message : String(cause);
      throw new Error(`the restart of the cluster after ${restart} failed: ${why}`, { cause });
    }
    return { when: 'after the step', refusal: null, gap_ms: null, restart };
  }
}
