import { unavailability } from '../pacemaker/obstacles.js';
import { examineDeclaration } from './examine-declaration.js';
import { examineFencing } from './examine-fencing.js';
import { examineQuorum } from './examine-quorum.js';
import { examineQuorumLoss } from './examine-quorum-loss.js';
import { examineRace } from './examine-race.js';
import { examineSchema } from './examine-schema.js';
import { examineVm } from './examine-vm.js';
import { examineWitness } from './examine-witness.js';
import type { DoctorEvidence, Finding } from './finding.js';

/** Runs all checks. Pure. */
export function examine(evidence: DoctorEvidence): readonly Finding[] {
  return [
    ...examineNodes(evidence),
    ...examineFencing(evidence),
    ...examineQuorum(evidence),
    ...examineQuorumLoss(evidence),
    ...examineRace(evidence),
    ...examineRecords(evidence),
    ...examineSchema(evidence.settings),
    ...evidence.settings.vms.flatMap((vm) => examineVm(vm, evidence)),
    ...evidence.settings.vms.flatMap((vm) => examineDeclaration(vm, evidence)),
    ...examineWitness(evidence),
  ];
}

/** Reports nodes that cannot run a guest at the moment. */
function examineNodes({ status }: DoctorEvidence): readonly Finding[] {
  return status.nodes.flatMap((node) => {
    const obstacle = unavailability(node);
    if (!obstacle) return [];
    const [reason, remedy] = obstacle;
    const says = `${reason}: guests cannot fail over to it`;
    return [{ about: `node ${node.name}`, verdict: 'weak', says, remedy }];
  });
}

function examineRecords({ settings }: DoctorEvidence): readonly Finding[] {
  if (settings.record_pending) return [];
  return [
    {
      about: 'record-pending',
      verdict: 'weak',
      says: 'record-pending is false: the cluster cannot confirm that a replica has stopped, so the primary holds guest output until that node is fenced',
      remedy: 'pcs resource op defaults update record-pending=true',
    },
  ];
}
