// Finds the tuned settings with which a VM is less safe than without them, for `kemari doctor` and `kemari tune`. Pure.
import type { Finding } from '../doctor/finding.js';
import { topologyObstacle } from '../witness/topology.js';
import type { GapEvidence, VmEvidence } from './evidence.js';

/** Whether Pacemaker promotes the VM without waiting for the fencing. */
export function isPromotedEarly({ waits }: VmEvidence): boolean {
  return !waits.some(({ cause }) => cause === 'requires' || cause === 'unfencing');
}

/** A supervisor of release 0.4.0 takes a ticket from a node even if the cluster has a quorum device. */
export function hasWrongIssuer({ cmap, settings }: GapEvidence, { issuer }: VmEvidence): boolean {
  return cmap.has('quorum.device.net.host') && settings.nodes.some((node) => node === issuer);
}

export function examineTuning(evidence: GapEvidence): readonly Finding[] {
  const obstacle = topologyObstacle(evidence.cmap, evidence.settings.nodes.length);
  return evidence.vms.flatMap((vm) => {
    const about = `tuning of ${vm.id}`;
    const findings: Finding[] = [];
    // The finding about the witness reports a pair that has refused to arm.
    if (obstacle && vm.issuer !== undefined)
      findings.push({
        about,
        verdict: 'bad',
        says: `the pair is armed, but ${obstacle.reason}`,
        remedy: 'kemari tune --apply',
      });
    else if (hasWrongIssuer(evidence, vm))
      findings.push({
        ...{ about, verdict: 'bad', remedy: 'kemari tune --apply' },
        says: `the pair uses the witness on ${vm.issuer ?? ''}, so the quorum device could vote for the side without the guest`,
      });
    for (const { reason, next_step } of vm.has_witness || isPromotedEarly(vm) ? vm.promote_hazards : [])
      findings.push({
        ...{ about, verdict: 'weak', remedy: next_step },
        says: `a promote without a grant can block the cluster, because it must not fail: ${reason}`,
      });
    return findings;
  });
}
