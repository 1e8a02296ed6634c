// Measures how long fencing takes. The fencing history has only the end of each fencing, so the start comes from
// Pacemaker's log. Pure.
import { descendants, type Element } from '../common/xml.js';
import { sharesPower } from '../doctor/examine-fencing.js';
import type { ClusterSettings } from '../doctor/settings.js';
import { WATCHDOG_DEVICE, type FencingDevice } from '../pacemaker/fencing-settings.js';
import type { FenceTime } from './evidence.js';

/** A typical time for a baseboard management controller. */
const ASSUMED_MS = 10_000;
/** An earlier loss belongs to another event, or its fencing has failed for a while. */
const LONGEST_MS = 300_000;
/** Only the latest fencings count, because the device may have changed. */
const SAMPLES = 5;

/** The log has the local time, without a year. */
const LOSS = /^(\w{3} +\d+) (\d\d:\d\d:\d\d(?:\.\d+)?) .* Node (\S+) state is now lost/gm;

/**
 * @param history the output of `stonith_admin --history`
 * @param log the end of this node's pacemaker.log
 * @param wait_ms stonith-watchdog-timeout
 */
export function fenceTimeOf(
  history: Element | undefined,
  log: string,
  settings: ClusterSettings,
  wait_ms = 0,
): FenceTime {
  const losses = [...log.matchAll(LOSS)];
  const durations = (history ? descendants(history, 'fence_event') : [])
    .map(({ attributes }) => Object.fromEntries(attributes))
    // A fencing that an administrator has requested does not start with the loss of the node.
    .filter(
      ({ status, action, client }) =>
        status === 'success' && action !== 'on' && /^(?:pacemaker-controld|crmd)/.test(client ?? ''),
    )
    .map(({ target, completed = '' }) => ({
      target,
      // Pacemaker before 2.1.7 truncates the time to seconds.
      end_ms: Date.parse(completed) + (completed.includes('.') ? 0 : 500),
    }))
    .sort((a, b) => a.end_ms - b.end_ms)
    .flatMap(({ target, end_ms }) => {
      const year = new Date(end_ms).getFullYear();
      const since = losses
        .filter(([, , , node]) => node === target)
        .map(([, day = '', time = '']) => end_ms - Date.parse(`${day} ${year} ${time}`))
        .filter((ms) => ms > -500 && ms < LONGEST_MS);
      return since.length > 0 ? Math.max(0, Math.min(...since)) : [];
    })
    .slice(-SAMPLES)
    .sort((a, b) => a - b);
  const median_ms = durations[Math.floor(durations.length / 2)];
  return { ms: median_ms ?? assumedMs(settings, wait_ms), samples: durations.length };
}

function devicesOf({ devices }: ClusterSettings, node: string): FencingDevice[] {
  return [...devices.values()].filter(
    ({ id, disabled, hosts }) => id !== WATCHDOG_DEVICE && !disabled && (hosts?.has(node) ?? true),
  );
}

/** Whether only the watchdog can fence a node that has lost its power. */
export function waitsForWatchdog(settings: ClusterSettings): boolean {
  return [...settings.watchdog_targets].some((node) => devicesOf(settings, node).every(sharesPower));
}

function assumedMs(settings: ClusterSettings, wait_ms: number): number {
  const device_ms = ASSUMED_MS + configuredDelayMs(settings);
  if (wait_ms === 0 || !waitsForWatchdog(settings)) return device_ms;
  // Pacemaker tries a management controller first.
  return wait_ms + (settings.nodes.some((node) => devicesOf(settings, node).length > 0) ? device_ms : 0);
}

function configuredDelayMs({ devices, nodes, priority_delay_ms }: ClusterSettings): number {
  const delays = [...devices.values()].flatMap(({ delayOf, delay_max_ms }) =>
    nodes.map((node) => (delayOf(node) + Math.max(delayOf(node), delay_max_ms)) / 2),
  );
  return priority_delay_ms + Math.max(0, ...delays);
}
