// Plans the changes of Corosync's timers and of the quorum device's timeouts. Pure.
import type { Timers } from '../pacemaker/corosync-timers.js';
import type { TimerPlan } from './change.js';
import { clusterObstacle } from './cluster-obstacle.js';
import { disklessTimersOf, type TuneEvidence } from './evidence.js';
import { deviceObstacle, timeoutChange, withTunedDevice } from './quorum-device.js';
import { planSbdTimers } from './sbd-timers.js';
import { planToken } from './token.js';

/** @param requested_ms the value of `--token` */
export function planTimers(evidence: TuneEvidence, requested_ms: number | undefined): TimerPlan {
  const sbd = disklessTimersOf(evidence);
  if (sbd) return planSbdTimers(evidence, sbd, requested_ms);
  const token = planToken(evidence, requested_ms);
  const device = planDevice(evidence, token.timers);
  return {
    timers: device.timers,
    changes: [...token.changes, ...device.changes],
    advice: [...token.advice, ...device.advice],
  };
}

function planDevice(evidence: TuneEvidence, timers: Timers): TimerPlan {
  const tuned = withTunedDevice(timers);
  const { device_ms: old_ms = 0 } = timers;
  const { device_ms: new_ms = 0 } = tuned;
  if (new_ms === old_ms) return { timers, changes: [], advice: [] };
  const obstacle = clusterObstacle(evidence) ?? deviceObstacle(evidence, new_ms);
  if (obstacle) return { timers, changes: [], advice: [{ refused: 'quorum-device', ...obstacle }] };
  return { timers: tuned, changes: [timeoutChange(evidence, old_ms, new_ms)], advice: [] };
}
