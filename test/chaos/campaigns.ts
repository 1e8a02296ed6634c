// The kinds of chaos run: faults only, faults mixed with administration, and faults with a witness.
import type { ProtectedGuest } from '../scenarios/protected-guest.js';
import { adminStepOf } from './admin/plan.js';
import { AdminSession, DISK_MIB_PER_MINUTE } from './admin/session.js';
import type { Arguments } from './arguments.js';
import { injectFaultWithWrites, shutDownAndCheckDisk } from './databases.js';
import { injectFault, type Outcome } from './inject.js';
import { planOf } from './plan.js';
import { witnessStepOf } from './witness/plan.js';
import { WitnessSession } from './witness/session.js';

export interface Campaign {
  step(number: number): { name: string; holds_ms: number; inject: () => Promise<Outcome> };
  /** Runs the checks that follow the last step, and returns their summary if there are any. */
  finish(): Promise<string | undefined>;
}

export async function faultCampaign(
  guest: ProtectedGuest,
  { seed, disk, fault, compare }: Arguments,
): Promise<Campaign> {
  // With flush=strict, every commit of the databases would force a checkpoint.
  const parameters = compare ? { sync_mode: 'compare', flush: 'memory' } : {};
  await (disk === undefined ? guest.create({}, parameters) : guest.createWithDatabases(disk, parameters));
  return {
    step(number) {
      const step = planOf(seed, number, fault, compare);
      const inject = () =>
        (disk === undefined ? injectFault : injectFaultWithWrites)(guest, step.fault, step);
      return { name: step.fault.name, holds_ms: step.holds_ms, inject };
    },
    async finish() {
      const summary = compare ? [`${await guest.followerPromotions()} failovers resumed the follower`] : [];
      if (disk !== undefined) {
        await shutDownAndCheckDisk(guest, disk);
        summary.push('guest shut down: the disks match and the file system is clean');
      }
      return summary.length > 0 ? summary.join('; ') : undefined;
    },
  };
}

/** An upper bound for the mean duration of a step, and a margin for the setup and for a slow last step. */
const MINUTES_PER_STEP = 0.5;
const MARGIN_MINUTES = 10;

export async function adminCampaign(guest: ProtectedGuest, wanted: Arguments): Promise<Campaign> {
  const { seed, disk, fault, steps = Infinity, minutes = steps * MINUTES_PER_STEP } = wanted;
  const disk_mib = Math.ceil(minutes + MARGIN_MINUTES) * DISK_MIB_PER_MINUTE;
  const session = await AdminSession.start(guest, { disk, disk_mib });
  return {
    step(number) {
      const step = adminStepOf(seed, number, fault);
      if (!step) throw new Error(`--fault: too few step names contain "${fault}"`);
      return { name: step.fault.name, holds_ms: step.holds_ms, inject: () => session.run(step) };
    },
    finish: () => session.finish(),
  };
}

export async function witnessCampaign(
  guest: ProtectedGuest,
  { seed, disk = 'replicated', fault }: Arguments,
): Promise<Campaign> {
  const session = await WitnessSession.start(guest, disk);
  return {
    step(number) {
      const step = witnessStepOf(seed, number, fault);
      return { name: step.fault.name, holds_ms: step.holds_ms, inject: () => session.run(step) };
    },
    finish: () => session.finish(),
  };
}
