// Chooses the timeouts of the quorum device. Pure.
import { HEARTBEAT_FACTOR, SHORTEST_DEVICE_TIMEOUT_MS, type Timers } from '../pacemaker/corosync-timers.js';
import { PREFERENCE_KEY } from '../pacemaker/device-preference.js';
import type { Advice, Change, CommandLine } from './change.js';
import type { TuneEvidence } from './evidence.js';

/** corosync-qnetd drops a node within 1.2 times the timeout. With this factor, that ends before Corosync's detection. */
const DEVICE_TIMEOUT_PER_TOKEN = 1.75;

/** The timers with a timeout of the device that fits their token. It never gets longer. */
export function withTunedDevice(timers: Timers): Timers {
  if (timers.device_ms === undefined) return timers;
  const tuned_ms = Math.max(
    SHORTEST_DEVICE_TIMEOUT_MS,
    Math.round(DEVICE_TIMEOUT_PER_TOKEN * timers.token_ms),
  );
  return { ...timers, device_ms: Math.min(timers.device_ms, tuned_ms) };
}

function optionChange(
  { cmap }: TuneEvidence,
  name: 'timeout' | 'sync_timeout',
  old_ms: number,
  new_ms: number,
): Omit<Change, 'benefit' | 'risk' | 'other_resources'> {
  const key = `quorum.device.${name}`;
  const update = (value: string): CommandLine => ['pcs', 'quorum', 'device', 'update', `${name}=${value}`];
  return {
    id: 'quorum-device',
    summary: `Change the quorum device's ${name} from ${old_ms} ms to ${new_ms} ms`,
    commands: [update(`${new_ms}`)],
    undo: [update(cmap.get(key) ?? '')],
    without_pcsd: `in the device section of /etc/corosync/corosync.conf on every node, set ${name}: ${new_ms}; run corosync-cfgtool -R on one node; then run this on every node: systemctl restart corosync-qdevice`,
    expected: { [key]: new_ms },
  };
}

export function timeoutChange(evidence: TuneEvidence, old_ms: number, new_ms: number): Change {
  const { uses_sbd } = evidence;
  return {
    ...optionChange(evidence, 'timeout', old_ms, new_ms),
    benefit: 'The surviving node has the vote as soon as Corosync has detected the failure.',
    risk: `A stall of the quorum device or its network for more than ${Math.round(HEARTBEAT_FACTOR * new_ms)} ms can suspend its vote. While a node is absent, that costs the quorum.${uses_sbd ? ' SBD then resets the other node, unless the vote returns within SBD_WATCHDOG_TIMEOUT.' : ''} The vote is also missing for a few seconds while pcs restarts corosync-qdevice.`,
    other_resources: `They recover sooner after a node failure. ${uses_sbd ? 'A reset ends them too.' : 'Without quorum they keep running, but Pacemaker starts and recovers none.'}`,
  };
}

export function syncTimeoutChange(evidence: TuneEvidence, old_ms: number, new_ms: number): Change {
  return {
    ...optionChange(evidence, 'sync_timeout', old_ms, new_ms),
    benefit: 'sbd trusts the quorum, and Corosync waits long enough for the vote.',
    risk: `sbd resets a node whose SBD_WATCHDOG_TIMEOUT is below ${Math.floor(new_ms / 1000)} s, and tune reads that value only on this node. The vote is missing for a few seconds while pcs restarts corosync-qdevice.`,
    other_resources: 'A reset ends them too.',
  };
}

export function deviceObstacle({ cmap, votes }: TuneEvidence, device_ms: number): Advice | undefined {
  const members = votes?.members ?? [];
  if (members.reduce((sum, one) => sum + one.votes, 0) < (votes?.needed ?? Infinity))
    return {
      reason: 'the nodes would lose quorum while corosync-qdevice restarts',
      next_step: 'give the quorum device fewer votes than the nodes have together; see: pcs quorum status',
    };
  if (members.some(({ has_device_vote }) => has_device_vote !== true))
    return {
      reason: 'the quorum device does not vote for all nodes',
      next_step:
        'start corosync-qnetd on its host and corosync-qdevice on each node, then run kemari tune again',
    };
  const heuristics = (name: string) => cmap.get(`quorum.device.heuristics.${name}`);
  // Kemari's own heuristic returns at once.
  const isOn = (heuristics('mode') ?? 'off') !== 'off' && !cmap.has(PREFERENCE_KEY);
  if (isOn && heuristics('timeout') === undefined)
    return {
      reason: `the heuristics of the quorum device would time out after ${device_ms / 2} ms`,
      next_step:
        'give them their own timeout, then run kemari tune again: pcs quorum device update heuristics timeout=5000',
    };
  return undefined;
}
