// The invariant of every chaos run: if `kemari status --check` passes, a power cut of the primary or of the secondary
// leaves the guest reachable on the same connection.
import { setTimeout as sleep } from 'node:timers/promises';
import type { SiteStop } from '../lab/site.js';
import { duringSlowAction } from '../lab/slow-action.js';
import { waitFor } from '../lab/wait-for.js';
import type { ProtectedGuest } from '../scenarios/protected-guest.js';
import { answersAgain, otherSide, type Fault, type FaultContext, type Side } from './fault.js';
import { assertFiltered } from './guest.js';
import {
  SLOW_PACE,
  assertPlacement,
  injectFault,
  type Checks,
  type FaultTiming,
  type Outcome,
} from './inject.js';
import { FENCE_DELAY, fencingFinished, poweredOff } from './pending-fencing.js';

/** The time that Kemari may take to repair or to report a lasting fault. */
const DETECTION_MS = 5000;

const RECOVERY = { timeout_ms: 120_000, interval_ms: 500 };

/** One evaluation of the invariant. */
export interface StatusCheck {
  readonly when: 'during the fault' | 'after the step';
  /** Why the check did not pass. Null if it passed. */
  readonly refusal: string | null;
  /** The longest gap between replies around the power cut. Null if the power was not cut. */
  readonly gap_ms: number | null;
  readonly victim?: Side | undefined;
  /** How the whole cluster was stopped after the check, if it was. */
  readonly restart?: SiteStop;
}

export interface CheckedOutcome extends Outcome {
  readonly status_checks: readonly StatusCheck[];
}

export interface CheckedTiming extends FaultTiming {
  /** With false, a check that passes is not followed by a power cut. */
  readonly power_cuts: boolean;
  /** The node whose power is cut. Default: the primary. */
  readonly victim?: Side;
  /** The power cut after the step strikes during a slow action. */
  readonly is_busy?: boolean;
}

/** The subset of `kemari status --json` that explains the exit code. */
interface Status {
  readonly protection: {
    readonly primary: string | null;
    readonly reason: string | null;
    readonly next_step: string | null;
    readonly witness?: { readonly reason: string | null };
  };
  readonly hazards: readonly { readonly reason: string; readonly next_step: string }[];
}

export interface Refusal {
  readonly refusal: string;
  /** The next steps that the status prints. */
  readonly remedies: readonly string[];
}

type Answer = { readonly primary: string } | Refusal;

async function askNode({ lab, resource }: ProtectedGuest, node: string): Promise<Answer> {
  const command = ['kemari', 'status', '--check', '--json', resource];
  const { exit_code, stdout, stderr } = await lab.exec(node, command);
  if (stdout === '') throw new Error(`kemari status on ${node} printed nothing: ${stderr}`);
  const { protection, hazards } = JSON.parse(stdout) as Status;
  if (exit_code !== 0)
    return {
      refusal: protection.reason ?? hazards[0]?.reason ?? protection.witness?.reason ?? stdout,
      remedies: [...hazards, protection].flatMap(({ next_step }) => next_step ?? []),
    };
  if (protection.primary === null) throw new Error(`the check passes on ${node}, but names no primary`);
  return { primary: protection.primary };
}

/** An operator can ask either node, so one passing check is a promise. */
export async function ask(guest: ProtectedGuest): Promise<Answer> {
  const answers = await Promise.all(guest.lab.nodes.map((node) => askNode(guest, node)));
  return answers.find((answer) => 'primary' in answer) ?? answers[0] ?? { refusal: 'no node', remedies: [] };
}

/** Returns the primary that the passing check names. */
export function waitUntilPassing(guest: ProtectedGuest): Promise<string> {
  const passes = async () => {
    const answer = await ask(guest);
    if ('refusal' in answer) throw new Error(answer.refusal);
    return answer.primary;
  };
  return waitFor('kemari status --check to pass after the step', passes, RECOVERY);
}

/** Cuts the power of `node`, and restores it when the guest has answered. Returns the gap between the replies. */
async function cutPower(context: FaultContext, node: string): Promise<number> {
  const { guest, traffic } = context;
  const { lab } = guest;
  const survivor = lab.node(guest.other(node));
  // Slow fencing has its own faults. Here it would only lengthen every step.
  await survivor.run(['tee', FENCE_DELAY], { input: '0' });
  const since_ms = Date.now();
  await lab.power.crash(node);
  await poweredOff(context, since_ms, [node]);
  // Cancel the reboot. The guest must become reachable without this host.
  await lab.power.off(node);
  await answersAgain(context);
  await survivor.run(['rm', FENCE_DELAY]);
  await assertFiltered(guest, survivor.name);
  await lab.power.on(node);
  return Math.round(traffic.answers.longestGap_ms(since_ms, Date.now()));
}

/** Tests what a passing check has promised. Returns the result of `cutPower`, or null without a power cut. */
async function testPromise(
  context: FaultContext,
  primary: string,
  power_cuts: boolean,
  victim: Side = 'primary',
) {
  const { guest } = context;
  await guest.lab.note(primary, 'kemari status --check has passed');
  try {
    await Promise.all(guest.lab.nodes.map((node) => assertFiltered(guest, node)));
    return power_cuts ? await cutPower(context, victim === 'primary' ? primary : guest.other(primary)) : null;
  } catch (cause) {
    const why = cause instanceof Error ? cause.message : String(cause);
    throw new Error(
      `kemari status --check passed with the primary ${primary}, but the loss of the ${victim} failed: ${why}`,
      { cause },
    );
  }
}

/** Returns a fault that evaluates the invariant before it ends. */
function checkedWhilePresent(fault: Fault, timing: CheckedTiming, results: StatusCheck[]): Fault {
  const when = 'during the fault';
  const checked = {
    ...fault,
    begin: async (context: FaultContext) => {
      const { guest } = context;
      const before = await guest.promotions();
      await fault.begin(context);
      await sleep(Math.max(timing.holds_ms, DETECTION_MS));
      const answer = await ask(guest);
      const promotions = (await guest.promotions()) - before;
      if (promotions > (fault.then === 'stays' ? 0 : 1))
        throw new Error(`the fault caused ${promotions} promotions`);
      if ('refusal' in answer) return results.push({ when, refusal: answer.refusal, gap_ms: null });
      assertPlacement(fault, answer.primary !== context.primary);
      checked.then = 'either';
      const gap_ms = await testPromise(context, answer.primary, timing.power_cuts, timing.victim);
      return results.push({ when, refusal: null, gap_ms, victim: timing.victim });
    },
  };
  return checked;
}

/** Like `injectFault`. Also evaluates the invariant while a lasting fault is present. */
export async function injectChecked(
  guest: ProtectedGuest,
  fault: Fault,
  timing: CheckedTiming,
  checks?: Checks,
): Promise<CheckedOutcome> {
  const status_checks: StatusCheck[] = [];
  const outcome = await (fault.lasts
    ? injectFault(
        guest,
        checkedWhilePresent(fault, timing, status_checks),
        { ...timing, holds_ms: 0 },
        checks,
      )
    : injectFault(guest, fault, timing, checks));
  return { ...outcome, holds_ms: timing.holds_ms, status_checks };
}

/** Evaluates the invariant on a cluster that has recovered. The check must pass there. */
export async function checkAfterStep(
  guest: ProtectedGuest,
  power_cuts: boolean,
  checks?: Checks,
  victim: Side = 'primary',
  is_busy = false,
): Promise<StatusCheck> {
  let gap_ms: number | null = null;
  const begin = async (context: FaultContext) => {
    const primary = await waitUntilPassing(guest);
    const test = () => testPromise(context, primary, power_cuts, victim);
    gap_ms = await (is_busy && power_cuts
      ? duringSlowAction(guest.lab, context[otherSide(victim)], test)
      : test());
    if (!power_cuts) return;
    // One waiting command takes less CPU time from the booting node than polling does.
    await guest.lab
      .node(context[otherSide(victim)])
      .run(['kemari', 'status', '--wait', guest.resource], RECOVERY);
    await fencingFinished(guest.lab, RECOVERY.timeout_ms);
  };
  const fault: Fault = {
    name: 'status check',
    then: power_cuts && victim === 'primary' ? 'moves' : 'stays',
    begin,
  };
  await injectFault(guest, fault, { holds_ms: 0, pace: SLOW_PACE, is_planned: true }, checks);
  return { when: 'after the step', refusal: null, gap_ms, victim };
}

/** Runs a whole step: `injectChecked`, then `checkAfterStep`. */
export async function injectAndCheckStatus(
  guest: ProtectedGuest,
  fault: Fault,
  timing: CheckedTiming,
): Promise<CheckedOutcome> {
  const outcome = await injectChecked(guest, fault, timing);
  const last_check = await checkAfterStep(guest, timing.power_cuts, undefined, timing.victim, timing.is_busy);
  return { ...outcome, status_checks: [...outcome.status_checks, last_check] };
}

export function describeCheck({ when, refusal, gap_ms, victim = 'primary', restart }: StatusCheck): string {
  if (refusal !== null) return `${when}: --check refused (${refusal})`;
  if (restart) return `${when}: --check passed, and the guest booted after ${restart} of the cluster`;
  return `${when}: --check passed${gap_ms === null ? '' : `, power cut of the ${victim} with ${gap_ms} ms downtime`}`;
}

/** Counts the results of a run. */
export function countChecks(all: readonly StatusCheck[]) {
  const refused = all.filter(({ refusal }) => refusal !== null).length;
  const cuts = all.filter(({ gap_ms }) => gap_ms !== null);
  return {
    passed: all.length - refused,
    power_cuts: cuts.length,
    power_cuts_during_faults: cuts.filter(({ when }) => when === 'during the fault').length,
    refused,
    restarts: all.filter(({ restart }) => restart !== undefined).length,
  };
}
