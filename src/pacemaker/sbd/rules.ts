// The rules between the timers of Corosync, the quorum device, diskless SBD and Pacemaker. Pure.
// The comments name functions of sbd 1.5.2, Corosync 3.1.7, corosync-qdevice 3.0.3, Pacemaker 2.1.5 and pcs 0.11.5.
//
//   failure    detection        vote               sbd stops feeding    reset
//   |--------------|-------------|------------------------|---------------|
//    token+consensus  sync_timeout   LONGEST_FEEDING_MS    SBD_WATCHDOG_TIMEOUT
import {
  DEFAULT_TIMERS,
  detectionOf,
  HEARTBEAT_FACTOR,
  numberOf,
  SHORTEST_DEVICE_TIMEOUT_MS,
  timersOf,
  type Cmap,
  type Timers,
} from '../corosync-timers.js';
import type { FencingTimeouts } from '../fencing-settings.js';
import type { RunningSbd } from './node.js';

export interface SbdTimers extends Timers {
  /** The quorum device's sync_timeout, or 0 without a device. */
  readonly sync_ms: number;
  /** SBD_WATCHDOG_TIMEOUT. */
  readonly watchdog_ms: number;
  /** stonith-watchdog-timeout. With 0, Pacemaker does not fence with the watchdog. */
  readonly wait_ms: number;
  /** stonith-timeout. */
  readonly limit_ms: number;
}

// Without a DC or without quorum, sbd's Pacemaker servant stops reporting (compute_status, notify_parent). It reports once a
// second, and the inquisitor feeds the watchdog once a second until the last report is 4 s old (inquisitor_child).
const SHORTEST_FEEDING_MS = 1000;
/** Includes the second by which the servant's view can lag behind the CIB (crm_diff_update). */
const LONGEST_FEEDING_MS = 5000;
/** An allowance for the election of a DC. */
const ELECTION_MS = 2000;
/** An allowance for the heuristics and the messages of a vote. */
const VOTE_MS = 1000;

export function sbdTimersOf(
  cmap: Cmap,
  { wait_ms, limit_ms }: FencingTimeouts,
  { watchdog_ms, pacemaker_watchdog_ms }: Pick<RunningSbd, 'watchdog_ms' | 'pacemaker_watchdog_ms'>,
): SbdTimers {
  const timers = timersOf(cmap);
  const sync_ms = numberOf(cmap, 'quorum.device.sync_timeout', DEFAULT_TIMERS.sync_ms);
  return {
    ...timers,
    sync_ms: timers.device_ms === undefined ? 0 : sync_ms,
    watchdog_ms,
    // See pcmk__auto_watchdog_timeout.
    wait_ms: wait_ms === 'auto' ? 2 * pacemaker_watchdog_ms : wait_ms,
    limit_ms,
  };
}

/**
 * The time from a failure until corosync-qnetd can vote, or 0 without a device. It drops a node after 1.5 missed heartbeats
 * (qnetd_client_dpd_timer_init). If Corosync hangs, corosync-qdevice sends heartbeats until its next poll, which takes up to half
 * of its timeout (qdevice_net_instance_init_from_cmap).
 */
export function decisionOf({ device_ms }: Pick<Timers, 'device_ms'>): number {
  if (device_ms === undefined) return 0;
  return Math.round(device_ms / 2 + 1.5 * HEARTBEAT_FACTOR * Math.max(device_ms, SHORTEST_DEVICE_TIMEOUT_MS));
}

/** Corosync waits for the vote from the end of the detection, and then loses quorum (votequorum_sync_init, qdevice_timer_fn). */
export function shortestSyncOf(timers: Timers): number {
  if (timers.device_ms === undefined) return 0;
  return Math.max(0, decisionOf(timers) - detectionOf(timers)) + VOTE_MS;
}

/**
 * Corosync passes no message to Pacemaker until the membership and the vote are complete (cs_ipcs_check_for_flow_control). The
 * servant of the surviving node can be silent for all that time: if the CIB showed no DC, or if a daemon blocks (mon_timer_notify).
 */
export function shortestWatchdogOf(timers: Timers): number {
  return Math.max(detectionOf(timers), decisionOf(timers)) + ELECTION_MS - SHORTEST_FEEDING_MS;
}

/**
 * The time until a node that is cut off has surely reset. The fencer only waits (check_watchdog_fencing_and_wait), and a split
 * can swallow its request to a member. That node then learns of its loss of quorum only after the detection and the vote.
 */
export function shortestWaitOf(timers: SbdTimers): number {
  return detectionOf(timers) + timers.sync_ms + LONGEST_FEEDING_MS + timers.watchdog_ms;
}

export interface BrokenRule {
  readonly rule: 'trust' | 'vote' | 'survival' | 'start' | 'reset' | 'limit';
  readonly reason: string;
  /** The node that should continue with the guest can reset itself, so a pair does not arm. */
  readonly resets_survivor: boolean;
}

/** @param prefix begins the names of the cluster properties */
export function brokenRules(timers: SbdTimers, prefix: FencingTimeouts['prefix'] = 'stonith'): BrokenRule[] {
  const { sync_ms, watchdog_ms, wait_ms, limit_ms } = timers;
  const sync = `the quorum device's sync_timeout (${sync_ms} ms)`;
  const watchdog = `SBD_WATCHDOG_TIMEOUT (${watchdog_ms / 1000} s)`;
  const wait = `${prefix}-watchdog-timeout (${wait_ms / 1000} s)`;
  const rules: (BrokenRule | false)[] = [
    // See sbd_cpg_membership_health_update. sbd follows a reload at once (sbd_cmap_notify_fn). If it has never trusted the
    // quorum, it feeds the watchdog even without quorum (cluster_appeared in inquisitor_child).
    Math.floor(sync_ms / 1000) * 1000 > watchdog_ms && {
      rule: 'trust',
      reason: `${sync} exceeds ${watchdog}, so sbd distrusts the quorum`,
      resets_survivor: true,
    },
    sync_ms < shortestSyncOf(timers) && {
      rule: 'vote',
      reason: `${sync} is shorter than the ${shortestSyncOf(timers)} ms that its vote can take, so the surviving node can lose quorum and reset`,
      resets_survivor: true,
    },
    watchdog_ms < shortestWatchdogOf(timers) && {
      rule: 'survival',
      reason: `${watchdog} is shorter than the ${shortestWatchdogOf(timers) / 1000} s that the cluster can need after a node failure, so the surviving node can reset`,
      resets_survivor: true,
    },
    // The controller exits below the watchdog timeout (pcmk__valid_sbd_timeout). pcs also refuses an equal value
    // (validate_stonith_watchdog_timeout), which the next rule covers.
    wait_ms > 0 &&
      wait_ms < watchdog_ms && {
        rule: 'start',
        reason: `${wait} is shorter than ${watchdog}, so Pacemaker shuts down`,
        resets_survivor: true,
      },
    wait_ms > 0 &&
      wait_ms < shortestWaitOf(timers) && {
        rule: 'reset',
        reason: `${wait} is shorter than the ${shortestWaitOf(timers) / 1000} s that a lost node can take to reset, so the fencing can end too early`,
        resets_survivor: false,
      },
    // The fencer does not extend the timeout of the whole operation (get_op_total_timeout).
    wait_ms > limit_ms && {
      rule: 'limit',
      reason: `${wait} exceeds ${prefix}-timeout (${limit_ms / 1000} s), so the fencing can time out`,
      resets_survivor: false,
    },
  ];
  return rules.filter((rule) => rule !== false);
}
