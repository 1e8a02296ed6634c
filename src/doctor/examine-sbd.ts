// Checks the watchdog of this node and the timers of diskless SBD. Pure.
import type { Cmap } from '../pacemaker/corosync-timers.js';
import { reactionHazards } from '../pacemaker/fencing-hazards.js';
import type { ConfiguredSbd, RunningSbd } from '../pacemaker/sbd/node.js';
import { repairSteps } from '../pacemaker/sbd/repair.js';
import { brokenRules, sbdTimersOf, type SbdTimers } from '../pacemaker/sbd/rules.js';
import { seconds, type Finding } from './finding.js';
import type { ClusterSettings } from './settings.js';

export interface SbdEvidence {
  readonly node: string;
  readonly settings: ClusterSettings;
  /** Undefined if Corosync does not answer. */
  readonly cmap: Cmap | undefined;
  readonly running: RunningSbd | undefined;
  readonly configured: ConfiguredSbd | undefined;
}

type Result = Omit<Finding, 'about'>;

const RESTART =
  'when all guests are protected, run on this node: pcs cluster stop && pcs cluster start --wait';

export function examineSbd(evidence: SbdEvidence): readonly Finding[] {
  const { node, settings, cmap, running } = evidence;
  if (!running && !settings.has_watchdog) return [];
  const watchdog: Finding = { about: `watchdog on ${node}`, ...examineWatchdog(evidence) };
  if (!running || running.has_disks || !cmap) return [watchdog];
  const timers = sbdTimersOf(cmap, settings.timeouts, running);
  const result = examineTimers(timers, settings) ?? examineRestart(timers, running, evidence);
  const reaction = reactionHazards(settings).map(({ reason, next_step }): Finding => ({
    about: 'fence-reaction',
    verdict: 'bad',
    says: reason,
    remedy: next_step,
  }));
  return [watchdog, { about: 'timers of SBD', ...result }, ...reaction];
}

function examineWatchdog({ node, running, configured }: SbdEvidence): Result {
  const file = configured?.file ?? '/etc/default/sbd';
  if (!running)
    return {
      verdict: 'bad',
      says: `the cluster uses SBD, but sbd does not run on ${node}: this node does not reset itself when the others count it as fenced`,
      remedy: `install the package sbd, copy ${file} from another node, put this node's name into its SBD_OPTS, and run: systemctl enable sbd; ${RESTART}`,
    };
  const { watchdog, watchdog_ms } = running;
  const remedy = `enable a hardware watchdog, load its driver at boot, and set SBD_WATCHDOG_DEV in ${file} to its device from /sys/class/watchdog; ${RESTART}`;
  if (!watchdog)
    return {
      verdict: 'bad',
      says: `sbd uses no watchdog: if ${node} hangs, it can still run its guests after the fencing`,
      remedy,
    };
  if (watchdog.is_software)
    return {
      verdict: 'weak',
      says: `${watchdog.device} is softdog, which cannot reset a hung kernel: ${node} can wake up after the fencing and run its guests`,
      remedy,
    };
  const identity = watchdog.identity === undefined ? '' : ` (${watchdog.identity})`;
  return {
    verdict: 'good',
    says: `sbd feeds ${watchdog.device}${identity}, which resets ${node} after ${seconds(watchdog_ms)}`,
  };
}

/** @returns undefined if the timers in effect are sound */
function examineTimers(
  timers: SbdTimers,
  { timeouts: { prefix }, devices }: ClusterSettings,
): Result | undefined {
  const reasons = brokenRules(timers, prefix).map(({ reason }) => reason);
  const is_unused = timers.wait_ms === 0;
  if (!is_unused && reasons.length === 0) return undefined;
  const unused = `${prefix}-watchdog-timeout is not in effect, so Pacemaker does not fence with the watchdog`;
  return {
    verdict: reasons.length === 0 && devices.size > 0 ? 'weak' : 'bad',
    says: [...reasons, ...(is_unused ? [unused] : [])].join('; '),
    // The repair raises any positive value to one that keeps the rules.
    remedy: repairSteps({ ...timers, wait_ms: timers.wait_ms || 1 }, prefix).join('; then '),
  };
}

/** Checks what the next start of this node changes. */
function examineRestart(
  timers: SbdTimers,
  running: RunningSbd,
  { node, settings, configured }: SbdEvidence,
): Result {
  const sound: Result = {
    verdict: 'good',
    says: `all rules hold; a fencing with the watchdog takes ${seconds(timers.wait_ms)}`,
  };
  if (!configured) return sound;
  const { file, watchdog_ms, start_delay_ms, starts_at_boot } = configured;
  const wait_ms = settings.timeouts.wait_ms === 'auto' ? 2 * watchdog_ms : timers.wait_ms;
  const [broken] = brokenRules({ ...timers, watchdog_ms, wait_ms }, settings.timeouts.prefix);
  if (broken)
    return {
      verdict: 'weak',
      says: `${file} has changed: after the next start of ${node}, ${broken.reason}`,
      remedy: `set SBD_WATCHDOG_TIMEOUT=${running.watchdog_ms / 1000} in ${file}`,
    };
  // See handle_fence_notification in Pacemaker's controller.
  if (!starts_at_boot || start_delay_ms >= timers.wait_ms) return sound;
  return {
    ...sound,
    note: true,
    says: `${sound.says}. If ${node} boots faster than that, it learns of its fencing and leaves the cluster again`,
    remedy: `if it does, set SBD_DELAY_START=${Math.ceil(timers.wait_ms / 1000)} in ${file}`,
  };
}
