import { PLACEMENT_SCORE } from '../common/placement-score.js';
import type { Verdict } from '../monitoring/assess.js';
import { isYes } from '../pacemaker/cib.js';
import { failuresOf } from '../pacemaker/cluster-status.js';
import { parseScore } from '../pacemaker/resource-settings.js';
import { examineOperations } from './examine-operations.js';
import type { DoctorEvidence, Finding } from './finding.js';
import type { VmSettings } from './settings.js';

type Problem = Omit<Finding, 'about'>;

/** Checks the configuration and the state of one VM. */
export function examineVm(vm: VmSettings, evidence: DoctorEvidence): readonly Finding[] {
  const { id, resource, environment } = vm;
  const protection = evidence.protection.get(id);
  const problems: Problem[] = [
    ...failuresOf(evidence.status, id).map(({ summary }) => ({
      verdict: 'weak' as const,
      says: summary,
      remedy: `fix the cause, then clear the failure: pcs resource cleanup ${id}`,
    })),
    ...protectionFindings(protection),
    ...[...(evidence.host_hazards?.get(id) ?? []), ...vm.hazards].map(({ reason, next_step }) => ({
      verdict: 'bad' as const,
      says: reason,
      remedy: next_step,
    })),
    ...examineClone(vm),
    ...examineLink(id, evidence),
    ...examineOperations(resource, (environment['OCF_RESKEY_monitor_scripts'] ?? '').trim() !== ''),
  ];
  const says =
    protection?.state === 'stopped'
      ? 'the resource is disabled'
      : protection?.witness?.armed === true && protection.witness.failover_waits === null
        ? 'the replica is promoted while a failed primary is being fenced'
        : 'the replica is promoted as soon as a failed primary is fenced';
  const summary: Problem[] = problems.every(({ note }) => note) ? [{ verdict: 'good', says }] : [];
  return [...summary, ...problems].map((one) => ({ about: `resource ${id}`, ...one }));
}

function examineClone({ id, resource, make_promotable }: VmSettings): Problem[] {
  if (make_promotable !== undefined)
    return [
      {
        verdict: 'bad',
        says: 'the resource is not a promotable clone: its guest never boots',
        remedy: make_promotable,
      },
    ];
  const { meta, cloneMeta, clone = id } = resource;
  const set = (name: string, value: string) =>
    `pcs resource meta ${meta(name) === cloneMeta(name) ? clone : id} ${name}=${value}`;
  const problems: Problem[] = [];
  if (isYes(meta('notify')))
    problems.push({
      verdict: 'weak',
      says: 'notify is true: every failover waits for five notifications between fencing and promote',
      remedy: set('notify', 'false'),
    });
  if (resource.has_spare_nodes && parseScore(meta('resource-stickiness')) >= PLACEMENT_SCORE)
    problems.push({
      verdict: 'weak',
      says: 'with clone-max, the stickiness can keep Pacemaker from starting an instance on the only node that may boot the guest',
      remedy: set('resource-stickiness', '100'),
    });
  return problems;
}

/** Sharing a link is harmless while Corosync has another one. The check of the links reports when it has none left. */
function examineLink(id: string, { default_links, corosync }: DoctorEvidence): Problem[] {
  const link = default_links.get(id);
  if (link === undefined) return [];
  const remedy = `use a dedicated network: pcs resource update ${id} sync_address='NODE1:ADDRESS;NODE2:ADDRESS'`;
  const says = `checkpoints share Corosync link ${link}`;
  return [
    corosync?.links.every((addresses) => addresses.length > 1)
      ? { verdict: 'good', note: true, says: `${says}: a busy guest can impair that link`, remedy }
      : {
          verdict: 'weak',
          says: `${says}: a busy guest can delay cluster traffic and cause fencing`,
          remedy,
        },
  ];
}

/** A running initial sync ends by itself. A disabled VM is as the operator wants it, unless its disks are incomplete. */
function protectionFindings(now: Verdict | undefined): Problem[] {
  if (!now || now.state === 'protected' || (now.state === 'stopped' && !now.incomplete_disks)) return [];
  return [
    {
      verdict: now.state === 'syncing' ? 'weak' : 'bad',
      says: `the VM is not protected (${now.state}): ${now.reason ?? ''}`,
      ...(now.next_step !== null && { remedy: now.next_step }),
    },
  ];
}
