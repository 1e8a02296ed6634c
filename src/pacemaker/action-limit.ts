// Makes a new `node-action-limit` take effect. Pure.
//
// The DC uses the limit that a node has last announced. A controller checks its load every 30 s, and announces its limit
// only if the load level has changed (controld_throttle.c in Pacemaker 2.1.5 and 3.0). A low `load-threshold` causes
// such a change, and so does the return to the usual one.

/** Pacemaker 2.1.5 accepts no fraction. A load average of 0.012 per core exceeds this threshold. */
export const LOWEST_THRESHOLD = '1%';

/** Outlasts the interval of the load checks. */
export const LOAD_CHECK_S = 35;

export function advisedActionLimit(vms: number): number {
  return Math.max(32, 2 * vms);
}

const EVENTS =
  /Starting Pacemaker controller|New throttle mode|pacemaker-based.*info: \+\+? .*node-action-limit/g;

/** Whether this node's controller has not announced the last change of the limit, according to the end of Pacemaker's log. */
export function isActionLimitPending(log: string): boolean {
  const events = log.match(EVENTS) ?? [];
  const last = events.findLastIndex((event) => !event.endsWith('node-action-limit'));
  // A new controller announces the limit at its first check.
  return last < events.length - 1 && events[last] !== 'Starting Pacemaker controller';
}

/** The limit on which a failover can count. The log may not show the value that a pending one replaces. */
export function actionLimitInEffect(
  configured: number | undefined,
  cores: number,
  isPending: boolean,
): number {
  const default_limit = 2 * cores;
  return Math.min(configured ?? default_limit, isPending ? default_limit : Infinity);
}
