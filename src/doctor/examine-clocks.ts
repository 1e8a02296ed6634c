import type { Protection } from '../monitoring/overview.js';
import type { Finding } from './finding.js';

export interface ClockEvidence extends Pick<Protection, 'primary' | 'nodes'> {
  /** The values of one VM's clock attribute, by node. */
  readonly offsets: ReadonlyMap<string, string>;
}

/** Reports each pair of nodes whose clocks differ once, however many VMs the pair has. Pure. */
export function examineClocks(vms: readonly ClockEvidence[]): Finding[] {
  const findings = new Map<string, Finding>();
  for (const { primary, nodes, offsets } of vms) {
    for (const { node, role } of nodes) {
      const offset_s = Number(offsets.get(node));
      if (primary === null || role !== 'secondary' || Number.isNaN(offset_s)) continue;
      findings.set([node, primary].sort().join(' '), {
        about: 'clocks',
        verdict: 'weak',
        says: `the clock of ${node} is ${Math.abs(offset_s)} s ${offset_s > 0 ? 'ahead of' : 'behind'} that of ${primary}: their logs and fencing records cannot be compared`,
        remedy: 'synchronize both nodes with NTP, for example with chrony',
      });
    }
  }
  return [...findings.values()];
}
