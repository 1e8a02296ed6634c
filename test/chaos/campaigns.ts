// The kinds of chaos run: faults only, faults mixed with administration, and faults with a witness.
import type { ProtectedGuest } from '../scenarios/protected-guest.js';
import { adminStepOf } from './admin/plan.js';
import { AdminSession } from './admin/session.js';
import type { Arguments } from './arguments.js';
import { isBusyStep, whileBusy } from './busy.js';
import { shutDownAndCheckDisk, withWrites } from './databases.js';
import type { Fault } from './fault.js';
import { createGuest, hasDisk, type GuestOptions } from './guest.js';
import { planOf } from './plan.js';
import { injectAndCheckStatus, type CheckedOutcome } from './status-check.js';
import { witnessStepOf } from './witness/plan.js';
import { WitnessSession } from './witness/session.js';
import { DISK_MIB_PER_MINUTE, Writers } from './writers.js';

export interface Campaign {
  step(number: number): { name: string; holds_ms: number; inject: () => Promise<CheckedOutcome> };
  /** Runs the checks that follow the last step, and returns their summary if there are any. */
  finish(): Promise<string | undefined>;
}

/** An upper bound for the mean duration of a step, and a margin for the setup and for a slow last step. */
const MINUTES_PER_STEP = 1.5;
const MARGIN_MINUTES = 10;

function guestOptions(wanted: Arguments): GuestOptions {
  const { disk, format, compare, steps = Infinity, minutes = steps * MINUTES_PER_STEP } = wanted;
  return { disk, format, compare, disk_mib: Math.ceil(minutes + MARGIN_MINUTES) * DISK_MIB_PER_MINUTE };
}

export async function faultCampaign(guest: ProtectedGuest, wanted: Arguments): Promise<Campaign> {
  const { seed, disk, compare, power_cuts } = wanted;
  await createGuest(guest, guestOptions(wanted));
  // The databases write at full speed, and only during the steps.
  const writers = disk === undefined && hasDisk(wanted) ? await Writers.start(guest, disk) : undefined;
  async function verified(fault: Fault, inject: () => Promise<CheckedOutcome>): Promise<CheckedOutcome> {
    const outcome = await (disk === undefined ? inject() : withWrites(guest, fault, inject));
    await writers?.check(fault.mayReboot === true);
    return outcome;
  }
  return {
    step(number) {
      const { fault: planned, ...timing } = planOf(seed, number, wanted.fault, wanted);
      const is_busy = isBusyStep(number);
      const fault = is_busy ? whileBusy(planned) : planned;
      const inject = () =>
        verified(fault, () => injectAndCheckStatus(guest, fault, { ...timing, power_cuts, is_busy }));
      return { name: fault.name, holds_ms: timing.holds_ms, inject };
    },
    async finish() {
      const summary = compare ? [`${await guest.followerPromotions()} failovers resumed the follower`] : [];
      if (writers) summary.push(await writers.finish());
      if (disk !== undefined) {
        const image = await shutDownAndCheckDisk(guest, disk);
        summary.push('guest shut down: the disks match and the file system is clean', image);
      }
      return summary.length > 0 ? summary.join('; ') : undefined;
    },
  };
}

export async function adminCampaign(guest: ProtectedGuest, wanted: Arguments): Promise<Campaign> {
  const { seed, fault, power_cuts } = wanted;
  const session = await AdminSession.start(guest, guestOptions(wanted));
  return {
    step(number) {
      const step = adminStepOf(seed, number, fault, wanted);
      if (!step) throw new Error(`--fault: too few step names contain "${fault}"`);
      return { name: step.fault.name, holds_ms: step.holds_ms, inject: () => session.run(step, power_cuts) };
    },
    finish: () => session.finish(),
  };
}

export async function witnessCampaign(guest: ProtectedGuest, wanted: Arguments): Promise<Campaign> {
  const { seed, disk = 'replicated', format, fault, power_cuts } = wanted;
  const session = await WitnessSession.start(guest, disk, format);
  return {
    step(number) {
      const [planned, is_busy] = [witnessStepOf(seed, number, fault, wanted), isBusyStep(number)];
      const step = is_busy ? { ...planned, fault: whileBusy(planned.fault) } : planned;
      const inject = () => session.run(step, power_cuts, is_busy);
      return { name: step.fault.name, holds_ms: step.holds_ms, inject };
    },
    finish: () => session.finish(),
  };
}
