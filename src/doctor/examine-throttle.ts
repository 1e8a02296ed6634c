import { EARLY_PROPERTIES } from '../pacemaker/early-promotion.js';
import type { Finding } from './finding.js';
import type { ClusterSettings } from './settings.js';

/** From this load threshold on, only a host that is far overloaded is throttled. */
const HIGH_THRESHOLD_PERCENT = 1000;
/** The delay grows with the number of VMs. With fewer than these, the finding is a note. */
const MANY_VMS = 4;

export function advisedActionLimit(vms: number): number {
  return Math.max(32, 2 * vms);
}

/** A node with a high load average runs one action at a time, so a promotion waits for all earlier actions. Pure. */
export function examineThrottle({ throttle, vms }: ClusterSettings, cores: number): readonly Finding[] {
  if (vms.length === 0) return [];
  const about = 'load throttle';
  const { threshold_percent, action_limit = 2 * cores } = throttle;
  // Pacemaker ignores the load average if the threshold is 0.
  const isThrottled = threshold_percent > 0 && threshold_percent < HIGH_THRESHOLD_PERCENT;
  const isLimited = action_limit < vms.length;
  if (!isThrottled && !isLimited)
    return [{ about, verdict: 'good', says: `a busy node still runs ${action_limit} actions at a time` }];
  const limit = advisedActionLimit(vms.length);
  return [
    {
      about,
      ...(vms.length < MANY_VMS ? { verdict: 'good', note: true } : { verdict: 'weak' }),
      says: isThrottled
        ? `load-threshold is ${threshold_percent}%: a busy node runs one action at a time, so a failover can wait for other resources`
        : `a node runs ${action_limit} actions at a time: some of the ${vms.length} VMs wait for others in a failover`,
      remedy: `pcs property set${isThrottled ? ` load-threshold=${EARLY_PROPERTIES['load-threshold']}` : ''}${isLimited ? ` node-action-limit=${limit}` : ''}`,
    },
  ];
}
