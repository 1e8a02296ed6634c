// Finds the tuned settings with which a VM is less safe than without them, for `kemari doctor` and `kemari tune`. Pure.
import type { Finding } from '../doctor/finding.js';
import { topologyObstacle } from '../witness/topology.js';
import type { GapEvidence, VmEvidence } from './evidence.js';

/** Whether Pacemaker promotes the VM without waiting for the fencing. */
export function isPromotedEarly({ waits }: VmEvidence): boolean {
  return !waits.some(({ cause }) => cause === 'requires' || cause === 'unfencing');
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
    for (const { reason, next_step } of vm.has_witness || isPromotedEarly(vm) ? vm.promote_hazards : [])
      findings.push({
        ...{ about, verdict: 'weak', remedy: next_step },
        says: `a promote without a grant can block the cluster, because it must not fail: ${reason}`,
      });
    return findings;
  });
}
