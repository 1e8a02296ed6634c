// Plans the timers of a cluster with diskless SBD. No change breaks a rule that held before it, so tune may stop after any. Pure.
import { detectionOf, type Timers } from '../pacemaker/corosync-timers.js';
import { fitTimers, fitWait, repairSteps } from '../pacemaker/sbd/repair.js';
import { brokenRules, type BrokenRule, type SbdTimers } from '../pacemaker/sbd/rules.js';
import type { Advice, Change, TimerPlan } from './change.js';
import { fencingTimeoutChange } from './cib-changes.js';
import { clusterObstacle } from './cluster-obstacle.js';
import type { TuneEvidence } from './evidence.js';
import { deviceObstacle, syncTimeoutChange, timeoutChange, withTunedDevice } from './quorum-device.js';
import { planToken } from './token.js';

interface Step {
  readonly changes: readonly Change[];
  readonly before: SbdTimers;
  readonly after: SbdTimers;
}

/** The steps from the timers in effect to `goal`. */
interface Route {
  readonly goal: SbdTimers;
  readonly steps: readonly Step[];
  /** Why the timeouts of the quorum device stay as they are. */
  readonly obstacle: Advice | undefined;
}

export function planSbdTimers(
  evidence: TuneEvidence,
  now: SbdTimers,
  requested_ms: number | undefined,
): TimerPlan {
  const token = planToken(evidence, requested_ms);
  const wanted = routeTo(evidence, now, token.timers, token.changes);
  const refusal = token.changes.length > 0 ? tokenObstacle(evidence, now, wanted) : undefined;
  const { goal, steps, obstacle } = refusal ? routeTo(evidence, now, now, []) : wanted;
  // An undo that breaks a rule again could reset every node.
  const repair = steps.findLastIndex(({ before, after }) => newlyBroken(after, before).length > 0);
  return {
    timers: goal,
    sbd: goal,
    changes: steps.flatMap(({ changes }, at) => (at > repair ? changes : changes.map(withoutUndo))),
    advice: [
      ...token.advice,
      ...(refusal ? [{ refused: 'token', ...refusal } as const] : []),
      ...(obstacle ? [{ refused: 'quorum-device', ...obstacle } as const] : []),
      ...remainingFaults(evidence, goal, steps.length > 0),
    ],
  };
}

function withoutUndo(change: Change): Change {
  return {
    ...change,
    undo: [],
    risk: `${change.risk} There is no undo, because the previous timers break a rule of SBD.`,
  };
}

function routeTo(
  evidence: TuneEvidence,
  now: SbdTimers,
  token: Timers,
  tokenChanges: readonly Change[],
): Route {
  const fitted = fitTimers(now, { ...now, ...withTunedDevice(token) });
  const changesDevice = fitted.device_ms !== now.device_ms || fitted.sync_ms !== now.sync_ms;
  const obstacle = changesDevice
    ? (clusterObstacle(evidence) ?? deviceObstacle(evidence, fitted.device_ms ?? 0))
    : undefined;
  const goal = obstacle ? fitWait(now, { ...now, ...token }) : fitted;
  const { limit_ms, wait_ms, device_ms, sync_ms } = goal;
  const steps: Step[] = [];
  const add = (values: Partial<SbdTimers>, ...changes: readonly Change[]): void => {
    const before = steps.at(-1)?.after ?? now;
    steps.push({ changes, before, after: { ...before, ...values } });
  };
  if (limit_ms !== now.limit_ms) add({ limit_ms }, fencingTimeoutChange(evidence, 'timeout', limit_ms));
  if (wait_ms !== now.wait_ms) add({ wait_ms }, fencingTimeoutChange(evidence, 'watchdog-timeout', wait_ms));
  // Each timeout has its own command: Corosync applies a new value before pcs has restarted corosync-qdevice.
  if (device_ms !== now.device_ms)
    add({ device_ms }, timeoutChange(evidence, now.device_ms ?? 0, device_ms ?? 0));
  if (sync_ms !== now.sync_ms) add({ sync_ms }, syncTimeoutChange(evidence, now.sync_ms, sync_ms));
  if (tokenChanges.length > 0) add(goal, ...tokenChanges);
  return { goal, steps, obstacle };
}

function newlyBroken(before: SbdTimers, after: SbdTimers): BrokenRule[] {
  const known = new Set(brokenRules(before).map(({ rule }) => rule));
  return brokenRules(after).filter(({ rule }) => !known.has(rule));
}

/** A longer token must keep every rule. A shorter one must keep those that hold. */
function tokenObstacle(
  { settings }: TuneEvidence,
  now: SbdTimers,
  { goal, steps, obstacle }: Route,
): Advice | undefined {
  const [broken] =
    detectionOf(goal) > detectionOf(now)
      ? brokenRules(goal)
      : steps.flatMap(({ before, after }) => newlyBroken(before, after));
  if (!broken) return undefined;
  const repairs = repairSteps(now, settings.timeouts.prefix, {
    ...now,
    token_ms: goal.token_ms,
    consensus_ms: goal.consensus_ms,
  });
  return {
    reason: `with a token of ${goal.token_ms} ms, ${broken.reason}`,
    next_step: obstacle?.next_step ?? [...repairs, 'run kemari tune again'].join('; then '),
  };
}

function remainingFaults({ settings }: TuneEvidence, tuned: SbdTimers, has_changes: boolean): Advice[] {
  const { prefix } = settings.timeouts;
  const steps = [...(has_changes ? ['make the changes above'] : []), ...repairSteps(tuned, prefix)];
  return brokenRules(tuned, prefix).map(({ reason, resets_survivor }) => ({
    reason: resets_survivor ? `no pair can arm, because ${reason}` : reason,
    next_step: steps.join('; then '),
  }));
}
