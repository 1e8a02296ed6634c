// Finds the tuned settings that a VM lacks, and those with which it is less safe, for `kemari doctor` and `kemari tune`. Pure.
import { shellWord } from '../common/shell-word.js';
import type { Finding } from '../doctor/finding.js';
import { EARLY_PROPERTIES, type FencingWait } from '../pacemaker/early-promotion.js';
import { operationHazards } from '../pacemaker/hazards.js';
import { topologyObstacle } from '../witness/topology.js';
import type { GapEvidence, VmEvidence } from './evidence.js';
import { missingTuning, tuningArguments, tuningRisks } from './missing-tuning.js';

/** Whether Pacemaker promotes the VM without waiting for the fencing. */
export function isPromotedEarly({ waits }: VmEvidence): boolean {
  return !waits.some(({ cause }) => cause === 'requires' || cause === 'unfencing');
}

/** Whether `kemari tune --apply` removes this reason to wait. */
export function isRemovable({ cause }: FencingWait): boolean {
  return cause === 'requires' || cause in EARLY_PROPERTIES;
}

/** Reports nothing for a VM that tune would refuse to change. */
function examineMissing({ settings }: GapEvidence, vm: VmEvidence): Omit<Finding, 'about'>[] {
  const own = settings.vms.find(({ id }) => id === vm.id);
  const isUnsafe = vm.promote_hazards.some(({ cause }) => cause !== 'migration-threshold');
  if (!own || isUnsafe || operationHazards(own.resource).length > 0) return [];
  const others = settings.vms.filter((one) => one !== own);
  const missing = missingTuning({ ...vm, ...own, is_hindered: !vm.waits.every(isRemovable) }, others);
  const settingsText = [...missing.parameters, ...missing.meta].map(shellWord).join(', ');
  if (settingsText === '') return [];
  const says = `its failover is slower than that of other VMs, because it lacks ${settingsText}`;
  return [
    {
      verdict: 'weak',
      says: [says, ...tuningRisks(missing)].join('. '),
      remedy: ['pcs', 'resource', 'update', vm.id, ...tuningArguments(missing)].map(shellWord).join(' '),
    },
  ];
}

export function examineTuning(evidence: GapEvidence): readonly Finding[] {
  const obstacle = topologyObstacle(evidence.cmap, evidence.settings.nodes.length);
  return evidence.vms.flatMap((vm) => {
    const about = `tuning of ${vm.id}`;
    const findings: Finding[] = obstacle
      ? []
      : examineMissing(evidence, vm).map((one) => ({ about, ...one }));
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
