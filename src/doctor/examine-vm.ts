import type { Verdict } from '../monitoring/assess.js';
import { failuresOf } from '../pacemaker/cluster-status.js';
import type { DoctorEvidence, Finding } from './finding.js';
import type { VmSettings } from './settings.js';

/** Checks the configuration and the state of one VM. */
export function examineVm(
  vm: VmSettings,
  { status, default_links, protection }: DoctorEvidence,
): readonly Finding[] {
  const { id, notify, on_fail, promote, make_promotable } = vm;
  const problems: Omit<Finding, 'about'>[] = [
    ...failuresOf(status, id).map(({ summary }) => ({
      verdict: 'weak' as const,
      says: summary,
      remedy: `fix the cause, then clear the failure: pcs resource cleanup ${id}`,
    })),
    ...protectionFindings(protection.get(id)),
  ];
  if (make_promotable !== undefined)
    problems.push({
      verdict: 'bad',
      says: 'the resource is not a promotable clone: its guest never boots',
      remedy: make_promotable,
    });
  const link = default_links.get(id);
  if (link !== undefined)
    problems.push({
      verdict: 'weak',
      says: `checkpoints share Corosync link ${link}: a busy guest can delay cluster traffic and cause fencing`,
      remedy: `use a dedicated network (this restarts the guest): pcs resource update ${id} sync_address='NODE1:ADDRESS;NODE2:ADDRESS'`,
    });
  if (on_fail !== 'demote')
    problems.push({
      verdict: 'weak',
      says: `the monitor of the Promoted role has ${on_fail === undefined ? 'no on-fail' : `on-fail=${on_fail}`}: failover from a hung primary waits until that instance has restarted`,
      remedy: `pcs resource update ${id} op monitor interval=5s role=Promoted timeout=20s on-fail=demote`,
    });
  // Reported only with the previous finding, so that a cluster that passed under release 0.1.0 still exits 0.
  if (on_fail !== 'demote' && promote.on_fail === undefined)
    problems.push({
      verdict: 'weak',
      says: 'the promote operation has no on-fail: if a promotion fails, Pacemaker discards the replica, which may be the last copy of the guest',
      remedy: `pcs resource update ${id} op promote timeout=${promote.timeout ?? '120s'} on-fail=demote`,
    });
  if (notify)
    problems.push({
      verdict: 'weak',
      says: 'notify is true: every failover waits for five notifications between fencing and promote',
      remedy: `pcs resource meta ${vm.clone ?? id} notify=false`,
    });
  const about = `resource ${id}`;
  if (problems.length > 0) return problems.map((one) => ({ about, ...one }));
  if (protection.get(id)?.state === 'stopped')
    return [{ about, verdict: 'good', says: 'the resource is disabled' }];
  return [
    {
      about,
      verdict: 'good',
      says: 'the replica is promoted as soon as a failed primary is fenced',
    },
  ];
}

/** A running initial sync ends by itself. A disabled VM is as the operator wants it. */
function protectionFindings(now: Verdict | undefined): Omit<Finding, 'about'>[] {
  if (!now || now.state === 'protected' || now.state === 'stopped') return [];
  return [
    {
      verdict: now.state === 'syncing' ? 'weak' : 'bad',
      says: `the VM is not protected (${now.state}): ${now.reason ?? ''}`,
      ...(now.next_step !== null && { remedy: now.next_step }),
    },
  ];
}
