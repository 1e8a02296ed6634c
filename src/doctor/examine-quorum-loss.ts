// Whether a guest outlives a short loss of quorum. Pure.
import type { DoctorEvidence, Finding } from './finding.js';
import type { ClusterSettings } from './settings.js';

/** With two votes, each node keeps quorum without the other. */
export function canLoseQuorum({ nodes }: ClusterSettings, hasDevice: boolean): boolean {
  return nodes.length > 2 || hasDevice;
}

export function examineQuorumLoss({ settings, corosync }: DoctorEvidence): readonly Finding[] {
  const { no_quorum_policy: policy = 'stop', diskless } = settings;
  // The finding about quorum reports the policy `ignore`.
  if (!corosync || !canLoseQuorum(settings, corosync.qdevice) || policy === 'ignore') return [];
  const about = 'quorum loss';
  if (policy === 'freeze') {
    const says = diskless
      ? 'a node keeps its guests through a short loss of quorum; SBD resets a node that stays without quorum'
      : 'a node that loses quorum keeps its guests';
    return [{ about, verdict: 'good', says }];
  }
  const says = `no-quorum-policy is ${policy}: even a short loss of quorum can end the guests`;
  const remedy = 'pcs property set no-quorum-policy=freeze';
  return [
    corosync.has_short_timers
      ? {
          about,
          verdict: 'bad',
          says: `${says}, and with these short timers a stall of a few seconds causes one`,
          remedy,
        }
      : { about, verdict: 'good', note: true, says, remedy },
  ];
}
