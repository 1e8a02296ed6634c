// Decides which VMs a drill affects, and whether all of them would survive it. Pure.
import type { Element } from '../../common/xml.js';
import type { Overview, VmOverview } from '../../monitoring/overview.js';
import type { Hazards } from '../../monitoring/read-hazards.js';
import type { ClusterStatus } from '../../pacemaker/cluster-status.js';
import type { FencingRecord } from '../../pacemaker/fencing-history.js';
import { readResourceSettings } from '../../pacemaker/resource-settings.js';
import { obstacles, unarmed } from '../check-protection.js';

export interface DrillEvidence {
  readonly resource: string;
  readonly fence: boolean;
  /** The node that runs the command. */
  readonly local_node: string;
  /** Covers all VMs of the cluster. */
  readonly overview: Overview;
  readonly hazards: Hazards;
  readonly fencings: ReadonlyMap<string, FencingRecord>;
  readonly cib: Element;
}

export interface AffectedVm {
  readonly resource: string;
  /** The copy that the drill destroys. */
  readonly loses: 'primary' | 'replica';
  /** The node that has the other copy. */
  readonly survivor: string;
}

export interface Plan {
  readonly resource: string;
  readonly fence: boolean;
  /** The primary of `resource`. */
  readonly target: string;
  /** `resource` comes first. */
  readonly vms: readonly AffectedVm[];
  /** The other resources that a fencing interrupts. */
  readonly other_resources: readonly string[];
  readonly online_nodes: readonly string[];
}

export interface Refusal {
  /** Each has its remedy. */
  readonly reasons: readonly string[];
}

export function planDrill(evidence: DrillEvidence): Plan | Refusal {
  const { resource, fence, local_node, overview } = evidence;
  const { cluster, vms } = overview;
  if (typeof cluster === 'string')
    return { reasons: [`failed to query Pacemaker (${cluster}): run pcs cluster start`] };
  const named = vms.find((vm) => vm.resource === resource);
  if (!named || !cluster.vms.some(({ id }) => id === resource))
    return { reasons: [`the cluster has no VM ${resource}: see pcs resource`] };
  const target = named.protection.primary;
  const onTarget = new Set(
    cluster.instances.filter(({ node }) => node === target).map((one) => one.resource),
  );
  const exposed = [named, ...vms.filter((vm) => fence && vm !== named && onTarget.has(vm.resource))];
  const reasons = [...failedChecks(evidence, exposed), ...clusterActivity(evidence, cluster, exposed)];
  if (reasons.length > 0 || target === null) return { reasons };

  const affected = exposed.flatMap((vm) => effectOn(vm, target));
  if (fence && target === local_node) {
    const elsewhere = `run this command on ${affected[0]?.survivor ?? 'another node'}`;
    return { reasons: [`the drill would fence this node and could not report the result: ${elsewhere}`] };
  }
  const on_fail = fence ? undefined : harmfulOnFail(evidence);
  if (on_fail === 'stop' || on_fail === 'block')
    return {
      reasons: [
        `a monitor's on-fail=${on_fail} can prevent the failover: remove that setting, or use --fence`,
      ],
    };
  if (on_fail !== undefined)
    return { reasons: [`on-fail=${on_fail} would affect all resources on ${target}: use --fence`] };
  const others = [...onTarget].filter((id) => fence && !cluster.vms.some((vm) => vm.id === id));
  const online_nodes = cluster.nodes.flatMap(({ name, online }) => (online ? name : []));
  return { resource, fence, target, vms: affected, other_resources: others, online_nodes };
}

/** The conditions of `kemari status --check`. The hazards of all VMs count, because a constraint can link two VMs. */
function failedChecks({ overview, hazards }: DrillEvidence, exposed: readonly VmOverview[]): string[] {
  const only = (vm: VmOverview): Overview => ({ ...overview, vms: [vm] });
  const advise = (problem: string, next_step: string | null) =>
    `${problem}; next step: ${next_step ?? 'kemari status'}`;
  return [
    ...exposed.flatMap((vm) => obstacles(only(vm), true).map((one) => advise(one, vm.protection.next_step))),
    ...unarmed({ ...overview, vms: exposed }).map(({ resource, protection }) =>
      advise(`${resource}: not armed: ${protection.witness?.reason ?? ''}`, 'kemari doctor'),
    ),
    ...[...hazards].flatMap(([resource, list]) =>
      list.map(({ reason, next_step }) => advise(`${resource}: hazard: ${reason}`, next_step)),
    ),
  ];
}

/** A VM still reports `protected` when a fencing, a move or a recovery has only begun. */
function clusterActivity(
  { fencings }: DrillEvidence,
  { instances }: ClusterStatus,
  exposed: readonly VmOverview[],
): string[] {
  const busy = instances
    .filter(({ resource }) => exposed.some((vm) => vm.resource === resource))
    .filter(({ failed, pending }) => failed || (pending !== undefined && pending !== 'Monitoring'));
  return [
    ...[...fencings].flatMap(([node, { status }]) => (status === 'pending' ? `fencing ${node}` : [])),
    ...busy.map(({ resource, node }) => `changing ${resource} on ${node}`),
  ].map((activity) => `Pacemaker is ${activity}; next step: crm_resource --wait`);
}

/** Returns nothing for a protected VM that has only a spare instance on `target`. */
function effectOn({ resource, protection: { primary, nodes } }: VmOverview, target: string): AffectedVm[] {
  const replica = nodes.find(({ status }) => status === 'in sync')?.node;
  if (primary === null || replica === undefined) return [];
  if (primary === target) return [{ resource, loses: 'primary', survivor: replica }];
  return replica === target ? [{ resource, loses: 'replica', survivor: primary }] : [];
}

/** The on-fail value with which a monitor that finds the dead engine would cost the guest or the whole node. */
function harmfulOnFail({ cib, resource }: DrillEvidence): string | undefined {
  const settings = readResourceSettings(cib, resource);
  return settings?.operations
    .filter(({ name }) => name === 'monitor')
    .map(({ on_fail }) => on_fail ?? settings.operationDefault('monitor', 'on-fail'))
    .find((value) => ['fence', 'standby', 'stop', 'block'].includes(value ?? ''));
}
