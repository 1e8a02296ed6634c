import type { WitnessStatus } from '../state/witness-attribute.js';
import type { DoctorEvidence, Finding } from './finding.js';

/** Reports on each VM that has the parameter `witness`. The check of the resource reports a VM that is not protected. */
export function examineWitness({ protection }: Pick<DoctorEvidence, 'protection'>): readonly Finding[] {
  return [...protection].flatMap(([id, { state, witness }]) =>
    witness && state === 'protected' ? [{ about: `witness of ${id}`, ...findingOf(witness) }] : [],
  );
}

function findingOf({ armed, host, reason, failover_waits }: WitnessStatus): Omit<Finding, 'about'> {
  if (!armed)
    return {
      verdict: 'weak',
      says: `the pair is not armed, so the guest waits for the fencing of either node: ${reason ?? ''}`,
    };
  const says = `the pair is armed with ${host ?? 'a witness'}`;
  if (failover_waits === null) return { verdict: 'good', says };
  return {
    verdict: 'good',
    note: true,
    says: `${says}, but a failover waits for fencing: ${failover_waits}`,
  };
}
