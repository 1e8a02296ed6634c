// Injects one fault under traffic and checks the guarantees after recovery.
import { setTimeout as sleep } from 'node:timers/promises';
import { Traffic } from '../lab/traffic/traffic.js';
import { assertConnectionIntact, type Answers } from '../lab/traffic/answers.js';
import type { ProtectedGuest } from '../scenarios/protected-guest.js';
import { SplitBrainDetector } from '../scenarios/split-brain-detector.js';
import type { Fault, FaultContext } from './fault.js';
import { settledAfterFencing } from './pending-fencing.js';

export interface Outcome {
  readonly fault: string;
  readonly holds_ms: number;
  /** The longest gap between replies, including the boot time if the guest restarted. */
  readonly gap_ms: number;
  /** From the fault until the guest was protected again. */
  readonly protected_after_ms: number;
  readonly moved: boolean;
  /** What else the step has observed. */
  readonly remarks?: readonly string[];
}

/** The delay between requests, and the number of replies that show that the guest is running. */
export interface Pace {
  readonly interval_us: number;
  readonly replies: number;
}

const FULL_SPEED: Pace = { interval_us: 0, replies: 50 };
/** Leaves CPU time for the cluster. */
export const SLOW_PACE: Pace = { interval_us: 20_000, replies: 5 };

/** The duration of a fault, the delay before it, and the pace of the traffic. */
export interface FaultTiming {
  readonly holds_ms: number;
  readonly rest_ms?: number;
  readonly pace?: Pace;
  /** No fencing is outstanding, so the cluster has recovered as soon as the DC is idle. That check is seconds faster. */
  readonly is_planned?: boolean;
}

/** The checks that depend on the cluster. */
export interface Checks {
  /** Waits for a sign of recovery without running commands, which would take CPU time from the cluster. */
  recovering?(): Promise<unknown>;
  /** Waits until the cluster has recovered, and returns the name of the primary. */
  recovered(): Promise<string>;
  /** Starts the detection of split brain. */
  detect(): Promise<{ check(): Promise<unknown> }>;
}

const defaultChecks = (guest: ProtectedGuest): Checks => ({
  recovered: () => guest.protected(),
  detect: () => SplitBrainDetector.since(guest),
});

const TIMEOUT_MS = 180_000;

/**
 * Injects a fault and waits until the guest is protected again. Throws on a lost or repeated reply, on split brain,
 * or if the guest ends up on the wrong node.
 */
export async function injectFault(
  guest: ProtectedGuest,
  fault: Fault,
  timing: FaultTiming,
  checks = defaultChecks(guest),
): Promise<Outcome> {
  const primary = await guest.protected();
  const { interval_us } = timing.pace ?? FULL_SPEED;
  const traffic = await Traffic.start(guest.lab, { address: guest.address, interval_us });
  try {
    return await injectAndVerify(
      { guest, primary, secondary: guest.other(primary), traffic },
      fault,
      timing,
      checks,
    );
  } finally {
    // The guest has one counter, so leftover traffic would look like lost replies in the next test.
    void traffic.stop().catch(() => undefined);
  }
}

async function injectAndVerify(
  context: FaultContext,
  fault: Fault,
  { holds_ms, rest_ms = 0, pace = FULL_SPEED, is_planned = false }: FaultTiming,
  checks: Checks,
): Promise<Outcome> {
  const { guest, primary, traffic } = context;
  const { lab } = guest;
  const detector = await checks.detect();
  await sleep(rest_ms);
  const began_ms = Date.now();
  try {
    await fault.begin(context);
    await sleep(holds_ms);
  } catch (error) {
    // Undo the fault so that it does not affect the next test.
    await fault.end?.(context).catch(() => undefined);
    throw error;
  }
  await fault.end?.(context);
  if (!fault.mayReboot) await traffic.answered(pace.replies, TIMEOUT_MS);
  await checks.recovering?.();
  await (is_planned ? lab.idle(lab.nodes[0] ?? '') : settledAfterFencing(lab, TIMEOUT_MS));
  const now = await checks.recovered();
  const protected_after_ms = Date.now() - began_ms;
  if (fault.mayReboot) await Traffic.guestIsUp(lab, guest.address);
  else await traffic.answered(pace.replies);
  const up_ms = Date.now();
  const verdict = await traffic.stop();
  const hasEnded = fault.mayReboot === true && verdict.broken !== undefined;
  // A reboot breaks the connection and loses the outstanding request.
  assertConnectionIntact(
    hasEnded ? { ...verdict, broken: undefined, answers_lost: verdict.answers_lost - 1 } : verdict,
  );
  if (hasEnded) await assertNoRollback(guest, traffic.answers);
  await detector.check();
  const moved = now !== primary;
  assertPlacement(fault, moved);
  const gap_ms = Math.round(gapOf(traffic.answers, began_ms, hasEnded ? up_ms : undefined));
  return { fault: fault.name, holds_ms, gap_ms, protected_after_ms, moved };
}

export function assertPlacement({ then }: Pick<Fault, 'then'>, moved: boolean): void {
  if (then !== undefined && then !== 'either' && moved !== (then === 'moves'))
    throw new Error(`the guest has ${moved ? 'moved' : 'stayed'} unexpectedly`);
}

/** After a broken connection, checks that the counter restarted at 1 (reboot) or continued without a rollback. */
async function assertNoRollback({ lab, address }: ProtectedGuest, before: Answers): Promise<void> {
  const traffic = await Traffic.start(lab, { address });
  await traffic.stop();
  const first = traffic.answers.list[0]?.counter ?? NaN;
  const last = before.list.at(-1)?.counter ?? NaN;
  if (first !== 1 && !(first > last))
    throw new Error(`the guest counter rolled back from ${last} to ${first} without a reboot`);
}

/** `up_ms` is the time at which the guest responded again after a broken connection. */
function gapOf(answers: Answers, since_ms: number, up_ms: number | undefined): number {
  const longest = answers.longestGap_ms(since_ms, Date.now());
  const last = answers.list.at(-1)?.arrived_ms;
  return up_ms === undefined || last === undefined ? longest : Math.max(longest, up_ms - last);
}
