import {
  actionLimitInEffect,
  advisedActionLimit,
  LOAD_CHECK_S,
  LOWEST_THRESHOLD,
} from '../pacemaker/action-limit.js';
import { EARLY_PROPERTIES } from '../pacemaker/early-promotion.js';
import type { Finding } from './finding.js';
import type { ClusterSettings } from './settings.js';

/** From this load threshold on, only a host that is far overloaded is throttled. */
const HIGH_THRESHOLD_PERCENT = 1000;
/** The delay grows with the number of VMs. With fewer than these, the finding is a note. */
export const MANY_VMS = 4;

/**
 * A node with a high load average runs one action at a time, so a promotion waits for all earlier actions. Pure.
 * @param isPending see `action-limit.ts`
 */
export function examineThrottle(
  { throttle, vms }: ClusterSettings,
  cores: number,
  isPending: boolean,
): readonly Finding[] {
  if (vms.length === 0) return [];
  const about = 'load throttle';
  const { threshold_percent, action_limit: configured = 0 } = throttle;
  const action_limit = actionLimitInEffect(throttle.action_limit, cores, isPending);
  // Pacemaker ignores the load average if the threshold is 0.
  const isThrottled = threshold_percent > 0 && threshold_percent < HIGH_THRESHOLD_PERCENT;
  const isLimited = action_limit < vms.length;
  if (!isThrottled && !isLimited)
    return [{ about, verdict: 'good', says: `a busy node still runs ${action_limit} actions at a time` }];
  const cause =
    configured < vms.length
      ? `a node runs ${action_limit} actions at a time`
      : `node-action-limit=${configured} is pending until this node's load level changes or Pacemaker restarts`;
  const limit = Math.max(advisedActionLimit(vms.length), configured);
  const steps = [
    ...(isLimited
      ? [
          `pcs property set node-action-limit=${limit} load-threshold=${LOWEST_THRESHOLD}`,
          `sleep ${LOAD_CHECK_S}`,
        ]
      : []),
    `pcs property set load-threshold=${isThrottled ? EARLY_PROPERTIES['load-threshold'] : `${threshold_percent}%`}`,
  ];
  return [
    {
      about,
      ...(vms.length < MANY_VMS ? { verdict: 'good', note: true } : { verdict: 'weak' }),
      says: isThrottled
        ? `load-threshold is ${threshold_percent}%: a busy node runs one action at a time, so a failover can wait for other resources`
        : `${cause}: some of the ${vms.length} VMs wait for others in a failover`,
      remedy: steps.join(' && '),
    },
  ];
}
