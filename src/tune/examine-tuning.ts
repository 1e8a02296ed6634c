// Finds the tuned settings that a VM lacks, and those with which it is less safe, for `kemari doctor` and `kemari tune`. Pure.
import { shellWord } from '../common/shell-word.js';
import { MANY_VMS } from '../doctor/examine-throttle.js';
import type { Finding } from '../doctor/finding.js';
import { advisedTransitionDelay, EARLY_PROPERTIES, type FencingWait } from '../pacemaker/early-promotion.js';
import { timeOf } from '../pacemaker/fencing-settings.js';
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

/** Reports a delay that tune has set for far fewer VMs. */
function examineDelay({ cmap, properties, vms }: GapEvidence): Finding[] {
  const advised = (count: number): number => advisedTransitionDelay(cmap.has('quorum.device.model'), count);
  const delay_ms = timeOf(properties.get('transition-delay'));
  const isUsed = delay_ms > 0 && vms.some((vm) => vm.has_witness && isPromotedEarly(vm));
  if (!isUsed || vms.length <= MANY_VMS || delay_ms > advised(vms.length - MANY_VMS)) return [];
  if (delay_ms >= advised(vms.length)) return [];
  return [
    {
      about: 'tuning of the cluster',
      verdict: 'weak',
      says: `transition-delay is ${delay_ms} ms, which is too short for ${vms.length} VMs: a late CIB update can postpone their promotions`,
      remedy: `pcs property set --force transition-delay=${advised(vms.length)}ms`,
    },
  ];
}

export function examineTuning(evidence: GapEvidence): readonly Finding[] {
  const obstacle = topologyObstacle(evidence.cmap, evidence.settings.nodes.length);
  const ofVms = evidence.vms.flatMap((vm) => {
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
  return [...ofVms, ...examineDelay(evidence)];
}
