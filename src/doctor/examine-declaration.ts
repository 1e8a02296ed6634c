// Reports what a push of the configuration can still cost, because Pacemaker acts before the agent can restore it.
import { addedSettings } from '../pacemaker/production-settings.js';
import type { DoctorEvidence, Finding } from './finding.js';
import type { VmSettings } from './settings.js';

const REMEDY =
  'if you push the configuration, use the complete declaration in docs/configuration-management.md';

/** The findings are notes, because the CIB does not show whether the operator pushes it. */
export function examineDeclaration(
  { id, resource, has_fencing_constraint }: VmSettings,
  { settings, protection }: DoctorEvidence,
): Finding[] {
  const findings: Finding[] = [];
  const note = (says: string, remedy: string) =>
    findings.push({ about: `declaration of ${id}`, verdict: 'good', note: true, says, remedy });
  const added = addedSettings(resource);
  if (added.length > 0) {
    const overcommit = settings.places_by_utilization
      ? ', or if the deleted utilization lets Pacemaker overfill its node'
      : '';
    note(
      `the agent has added ${added.join(', ')}: a push that deletes them can pause the guest, and can end it while it waits for a promotion${overcommit}`,
      REMEDY,
    );
  }
  const state = protection.get(id)?.state;
  if (has_fencing_constraint && (state === 'stopped' || state === 'down'))
    note(
      'no primary can restore the fencing constraint: after a push that deletes it, a node can boot old disks while another node is offline',
      'push the configuration only while the VM runs, or keep all nodes online until it does',
    );
  return findings;
}
