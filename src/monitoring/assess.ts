// Decides from the reports of all nodes whether a VM survives the loss of its primary.
import { failuresOf, type ClusterStatus, type NodeStatus } from '../pacemaker/cluster-status.js';
import {
  banOn,
  failureObstacle,
  NO_QUORUM,
  promotionObstacle,
  unavailability,
  type Obstacle,
} from '../pacemaker/obstacles.js';
import type { WitnessStatus } from '../state/witness-attribute.js';
import { guestStateOf, IN_SYNC } from '../supervisor/model/status-attribute.js';
import type { DatedCondition } from '../supervisor/model/condition.js';
import { deriveProtection, NO_SECONDARY, primaryConditions } from '../supervisor/model/protection.js';
import { remedyFor, type Subject } from './remedies.js';

export const vmStates = [
  ...primaryConditions,
  /** The guest should run, but does not. */
  'down',
  /** The resource is disabled. */
  'stopped',
  'unknown',
] as const;
export type VmState = (typeof vmStates)[number];

/** What the instance on one node reports. */
export interface InstanceReport {
  readonly node: string;
  /** The value of the status attribute, such as `in sync`. */
  readonly status: string;
  /** Missing for a healthy secondary. */
  readonly condition: DatedCondition | undefined;
  readonly pending_changes?: readonly string[] | undefined;
}

export interface VmEvidence extends Subject {
  readonly instances: readonly InstanceReport[];
}

export interface Verdict {
  readonly state: VmState;
  /** When protection began or was lost, in Unix milliseconds. Null if unknown. */
  readonly since_ms: number | null;
  readonly reason: string | null;
  readonly next_step: string | null;
  /** Present if the shared disks lack the writes of a failover journal, or may lack them. */
  readonly incomplete_disks?: true;
  /** Present if the guest is unprotected only because of protect=false. */
  readonly turned_off?: true;
  /** Absent without the parameter `witness`. */
  readonly witness?: WitnessStatus;
}

function verdict(state: VmState, reason: string, next_step: string, since_ms: number | null = null): Verdict {
  return { state, since_ms, reason, next_step };
}

/** Pure. */
export function assess(evidence: VmEvidence): Verdict {
  const primary = evidence.instances.find(({ status }) => guestStateOf(status) !== undefined);
  const own = primary && assessPrimary(evidence, primary);
  if (own) return own;
  const { cluster, resource } = evidence;
  if (typeof cluster === 'string')
    return verdict(
      'unknown',
      `failed to query Pacemaker: ${cluster}`,
      'if the cluster is stopped on this node, run: pcs cluster start',
    );
  if (!cluster.vms.some(({ id }) => id === resource))
    return verdict('unknown', `the cluster has no Kemari resource ${resource}`, 'pcs resource config');
  return primary ? assessFailover(evidence, cluster, primary) : assessAbsence(evidence, cluster);
}

/** Returns undefined if the primary reports a protected guest. */
function assessPrimary(
  evidence: VmEvidence,
  { node, status, condition }: InstanceReport,
): Verdict | undefined {
  const { resource } = evidence;
  const state = guestStateOf(status);
  if (state === undefined) return undefined;
  // The protection attribute may lag behind the status attribute, so it contributes only the problems.
  const loss = condition?.name === 'protected' || condition?.name === 'unready' ? undefined : condition;
  const { name, reason } = deriveProtection(state, {
    crashed: loss?.name === 'crashed' ? (loss.reason ?? 'the guest crashed') : undefined,
    unhealthy: loss?.name === 'unhealthy' ? (loss.reason ?? 'the guest is unhealthy') : undefined,
    replication: typeof loss?.reason === 'string' ? { reason: loss.reason } : undefined,
  });
  const remedy = remedyFor(loss?.cause, node, evidence);
  const advise = (why: string, next_step: string) => verdict(name, why, next_step, loss?.since_ms);
  switch (name) {
    case 'protected':
      return undefined;
    case 'crashed':
      return advise(reason, `on ${node}, read the console log, then run: kemari reset ${resource}`);
    case 'frozen':
      return advise(
        `guest output is suspended: ${reason}`,
        `run on ${node}: kemari fence-peer ${resource} --dry-run`,
      );
    case 'unhealthy':
      return advise(reason, remedy);
    case 'syncing': {
      const progress = `the initial sync is at ${/\d+%/.exec(status)?.[0] ?? '0%'}`;
      if (loss?.cause && (loss.name === 'syncing' || loss.cause.code === 'move-waits'))
        return advise(`${progress}; ${loss.reason ?? ''}`, remedy);
      return advise(progress, `kemari status ${resource} --wait`);
    }
    case 'unprotected': {
      if (loss?.cause?.code === 'protection-off') return { ...advise(reason, remedy), turned_off: true };
      // A guest on a failover journal gets no replica in any case.
      const missing = loss?.cause?.code === 'failover-journal' ? undefined : missingSecondary(evidence, node);
      // Until its first connection attempt has ended, the primary has no error to report.
      const next_step =
        reason === NO_SECONDARY ? `kemari status ${resource} --wait; if this lasts, ${remedy}` : remedy;
      return missing ? advise(...missing) : advise(reason, next_step);
    }
  }
}

/** Explains why no other node has an instance. Returns undefined if one has. */
function missingSecondary(
  { resource, cluster, instances }: VmEvidence,
  primary: string,
): Obstacle | undefined {
  if (typeof cluster === 'string') return undefined;
  const reports = instances.filter(({ node, status }) => node !== primary && status !== 'lost');
  if (reports.some(({ status }) => status !== 'starting')) return undefined;
  const all = cluster.nodes.filter(({ name }) => name !== primary);
  if (all.length === 0)
    return [
      `the cluster has no node besides ${primary}, so the guest has no replica and may not boot again`,
      'keep the guest running, and follow "Add a node" in docs/changes.md',
    ];
  // A banned node may only vote, so its ban is the obstacle only if every other node is banned.
  const allowed = all.filter(({ name }) => !banOn(cluster, resource, name, 'secondary'));
  const others = allowed.length > 0 ? allowed : all;
  const available = others.filter((node) => !unavailability(node));
  const away = available.length === 0 ? others.map(unavailability).find(Boolean) : undefined;
  const wait = `kemari status ${resource} --wait; if this lasts`;
  // Pacemaker lists a deferred start as complete before the instance reports anything.
  const starting = cluster.instances.find(
    (one) => one.resource === resource && !one.failed && available.some(({ name }) => name === one.node),
  );
  return (
    away ??
    available.map(({ name }) => banOn(cluster, resource, name, 'secondary')).find(Boolean) ??
    lastFailedAction(cluster, resource, available) ??
    (starting
      ? [
          `the instance on ${starting.node} is still starting`,
          `${wait}, ${remedyFor(undefined, starting.node, { resource, cluster })}`,
        ]
      : [
          `Pacemaker has not started an instance of ${resource} on another node`,
          `${wait}, ${readSchedulerLog(cluster)}`,
        ])
  );
}

function readSchedulerLog({ dc }: ClusterStatus): string {
  return `read /var/log/pacemaker/pacemaker.log on ${dc ?? 'the DC'}`;
}

function lastFailedAction(
  cluster: ClusterStatus,
  resource: string,
  nodes: readonly NodeStatus[],
): Obstacle | undefined {
  const failure = failuresOf(cluster, resource).findLast(({ node }) =>
    nodes.some(({ name }) => name === node),
  );
  return failure && failureObstacle(failure.summary, resource);
}

/** A complete replica protects the guest only if Pacemaker could promote it. */
function assessFailover(
  { resource, instances }: VmEvidence,
  cluster: ClusterStatus,
  primary: InstanceReport,
): Verdict {
  const replica = instances.find(({ status }) => status.startsWith('in sync'));
  if (!cluster.quorate) return verdict('unprotected', ...NO_QUORUM);
  // The primary learns of the end of the sync first. After a short sync, the last report is still `empty`.
  const receiver = instances.find(({ status }) => status.startsWith('receiving') || status === 'empty');
  if (!replica && receiver) {
    const why = 'the initial sync is complete, and the secondary has not confirmed it yet';
    return verdict('syncing', why, `kemari status ${resource} --wait`);
  }
  if (!replica)
    return verdict(
      'unprotected',
      'no other node reports a complete replica',
      `kemari status ${resource} --wait`,
    );
  if (replica.condition?.name !== 'unready' && replica.status === IN_SYNC.unchecked) {
    const why = `${replica.node} is still checking what a failover needs`;
    return verdict('unprotected', why, `kemari status ${resource} --wait`);
  }
  if (replica.condition?.name === 'unready' || replica.status !== IN_SYNC.ready) {
    const problem = replica.condition?.reason ?? replica.status;
    const isOfPrimary = replica.condition?.cause?.code === 'primary-silent';
    const why = isOfPrimary ? problem : `${replica.node} cannot take over: ${problem}`;
    const next_step = remedyFor(replica.condition?.cause, replica.node, { resource, cluster });
    return verdict('unprotected', why, next_step, replica.condition?.since_ms);
  }
  const obstacle = promotionObstacle(cluster, resource, replica.node);
  if (obstacle) return verdict('unprotected', ...obstacle);
  const since_ms = primary.condition?.name === 'protected' ? primary.condition.since_ms : null;
  return { state: 'protected', since_ms, reason: null, next_step: null };
}

/** No reachable node runs the guest. */
function assessAbsence({ resource, instances }: VmEvidence, cluster: ClusterStatus): Verdict {
  const vm = cluster.vms.find(({ id }) => id === resource);
  if (vm?.disabled === true)
    return verdict('stopped', 'the resource is disabled', `pcs resource enable ${vm.clone ?? resource}`);
  if (!cluster.quorate) {
    const [reason, remedy] = NO_QUORUM;
    const ifLost =
      'if that is impossible, see "Nothing starts after a node is lost" in docs/troubleshooting.md';
    return verdict('unknown', reason, `${remedy}; ${ifLost}`);
  }
  const explain = `run on each node: kemari fence-peer ${resource} --dry-run`;
  const unclean = cluster.nodes.find((node) => node.unclean);
  if (unclean) return verdict('unknown', `${unclean.name} is unreachable and not fenced yet`, explain);
  const promoted = cluster.instances.find((one) => one.resource === resource && one.role === 'Promoted');
  if (promoted && !instances.some(({ node }) => node === promoted.node))
    return verdict('unknown', `${promoted.node} reports no state`, `run on ${promoted.node}: kemari status`);
  const failure = lastFailedAction(cluster, resource, cluster.nodes);
  // Only an instance can tell why it refuses the promotion.
  const next_step = instances.length > 0 ? explain : readSchedulerLog(cluster);
  return verdict('down', ...(failure ?? ['no node runs the guest', `if it does not start, ${next_step}`]));
}
