// Finds timers that keep the rules of SBD, and the order in which to set them. Pure.
import { detectionOf, SHORTEST_DEVICE_TIMEOUT_MS } from '../corosync-timers.js';
import type { FencingTimeouts } from '../fencing-settings.js';
import type { Hazard } from '../hazards.js';
import {
  brokenRules,
  decisionOf,
  shortestSyncOf,
  shortestWaitOf,
  shortestWatchdogOf,
  type BrokenRule,
  type SbdTimers,
} from './rules.js';

/** Leaves room for a slow vote. Each further second delays the end of a fencing. */
const ADVISED_SYNC_MS = 5000;
const DEVICE_STEP_MS = 250;
/** pcs restarts corosync-qdevice, and a single node would lose quorum meanwhile. */
const ALL_ONLINE = 'while all nodes are online';

const wholeSeconds = (ms: number): number => Math.ceil(ms / 1000) * 1000;
const breaks = (timers: SbdTimers, ...rules: readonly BrokenRule['rule'][]): boolean =>
  brokenRules(timers).some(({ rule }) => rules.includes(rule));

/**
 * Fits the other timers to the token and the watchdog timeout of `goal`. Set them in this order: `limit_ms`, `wait_ms`,
 * `device_ms`, `sync_ms`, and then the token. No step then breaks a rule that holds both for `now` and for the result.
 */
export function fitTimers(now: SbdTimers, goal: SbdTimers): SbdTimers {
  // A shorter sync_timeout precedes the new token, so the vote must also fit it with the old token.
  const { device_ms } = breaks(now, 'trust') ? fitDevice({ ...now, device_ms: goal.device_ms }) : goal;
  const device = fitDevice({ ...goal, device_ms });
  return fitWait(now, { ...device, sync_ms: fitSync(now, device) });
}

/** Raises only the two properties of Pacemaker, so that they fit the token and the watchdog timeout of `now` and of `goal`. */
export function fitWait(now: SbdTimers, goal: SbdTimers): SbdTimers {
  const { token_ms, consensus_ms } = now;
  const needed_ms = Math.max(shortestWaitOf(goal), shortestWaitOf({ ...goal, token_ms, consensus_ms }));
  const wait_ms = now.wait_ms === 0 || now.wait_ms >= needed_ms ? now.wait_ms : wholeSeconds(needed_ms);
  const limit_ms = now.limit_ms >= wait_ms ? now.limit_ms : wholeSeconds(wait_ms);
  return { ...goal, wait_ms, limit_ms };
}

/** Shortens a timeout that breaks a rule, at most until the vote is ready at the end of the detection. */
function fitDevice(timers: SbdTimers): SbdTimers {
  if (timers.device_ms === undefined) return timers;
  const sync_ms = breaks(timers, 'trust') ? Math.min(timers.watchdog_ms, ADVISED_SYNC_MS) : timers.sync_ms;
  let { device_ms } = timers;
  while (
    device_ms > SHORTEST_DEVICE_TIMEOUT_MS &&
    decisionOf({ device_ms }) > detectionOf(timers) &&
    breaks({ ...timers, device_ms, sync_ms }, 'vote', 'survival')
  )
    device_ms = (Math.ceil(device_ms / DEVICE_STEP_MS) - 1) * DEVICE_STEP_MS;
  return { ...timers, device_ms };
}

function fitSync(now: SbdTimers, goal: SbdTimers): number {
  if (!breaks({ ...goal, watchdog_ms: now.watchdog_ms }, 'trust', 'vote')) return goal.sync_ms;
  const needed_ms = Math.max(shortestSyncOf(goal), shortestSyncOf({ ...now, device_ms: goal.device_ms }));
  // A longer value than the watchdog timeout in effect would reset every node.
  return Math.min(now.watchdog_ms, Math.max(ADVISED_SYNC_MS, wholeSeconds(needed_ms)));
}

/**
 * The steps that make `now` keep all rules with the token of `goal`. They do not end a protected guest.
 * @param goal may have another token, and a longer watchdog timeout
 */
export function repairSteps(now: SbdTimers, prefix: FencingTimeouts['prefix'], goal = now): string[] {
  const watchdog_ms = Math.max(goal.watchdog_ms, wholeSeconds(shortestWatchdogOf(fitDevice(goal))));
  const fitted = fitTimers(now, { ...fitDevice(goal), watchdog_ms });
  const steps: [key: keyof SbdTimers, step: string][] = [
    ['limit_ms', `pcs property set ${prefix}-timeout=${fitted.limit_ms / 1000}`],
    ['wait_ms', `pcs property set ${prefix}-watchdog-timeout=${fitted.wait_ms / 1000}`],
    ['device_ms', `${ALL_ONLINE}: pcs quorum device update timeout=${fitted.device_ms ?? ''}`],
    ['sync_ms', `${ALL_ONLINE}: pcs quorum device update sync_timeout=${fitted.sync_ms}`],
    // `pcs stonith sbd enable` would also remove stonith-watchdog-timeout, and reset the other settings of SBD.
    [
      'watchdog_ms',
      `on one node at a time, while all guests are protected, set SBD_WATCHDOG_TIMEOUT=${watchdog_ms / 1000} in /etc/default/sbd or /etc/sysconfig/sbd and run: pcs cluster stop && pcs cluster start --wait`,
    ],
  ];
  return steps.filter(([key]) => fitted[key] !== now[key]).map(([, step]) => step);
}

export type SbdHazard = Hazard & BrokenRule;

/** The broken rules. They share one remedy, because its steps are safe only in their order. */
export function sbdHazards(timers: SbdTimers, prefix: FencingTimeouts['prefix']): SbdHazard[] {
  const next_step = repairSteps(timers, prefix).join('; then ');
  return brokenRules(timers, prefix).map((rule) => ({ ...rule, next_step }));
}
