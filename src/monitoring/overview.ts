// Collects the state of every VM on every node. The other nodes are read from their node attributes.
import { attributeName } from '../common/node-attributes.js';
import { messageOf } from '../common/error.js';
import type { Environment } from '../common/paths.js';
import { parseCause, type Cause } from '../common/reason-code.js';
import type { Element } from '../common/xml.js';
import { clusterDenial, isClusterDenied } from '../pacemaker/cluster-access.js';
import type { ClusterStatus, NodeStatus } from '../pacemaker/cluster-status.js';
import type { Hazard } from '../pacemaker/hazards.js';
import { pendingActions, type PendingAction } from '../pacemaker/pending-actions.js';
import { cibConfiguration, clusterStatus, fencingRecords, queryAttributes } from '../pacemaker/tools.js';
import { parseHazards } from '../state/hazard-attribute.js';
import { pendingAttribute } from '../supervisor/boot/attributes.js';
import { guestStateOf } from '../supervisor/model/status-attribute.js';
import { parseCondition, type DatedCondition } from '../supervisor/model/condition.js';
import { withBootAdvice } from './boot-advice.js';
import { assess, type InstanceReport, type Verdict, type VmEvidence } from './assess.js';
import { withFailedFencing } from './failed-fencing.js';
import { withJournal } from './journal.js';
import { localResources, readLocalInstance, type LocalInstance } from './local-instance.js';
import { missingMedia, type MissingMedium } from './missing-media.js';
import { withNewestNode } from './newest-node.js';
import { actionInTheWay } from './pending-action.js';
import { remedyFor } from './remedies.js';
import { readWitness } from './witness.js';

export interface NodeSummary {
  readonly node: string;
  /** Null if the node has no instance. */
  readonly role: 'primary' | 'secondary' | null;
  /** The value of the status attribute, or why the node has no instance. */
  readonly status: string;
  /** The time and the cause of the last engine or QEMU failure, until `pcs resource cleanup`. */
  readonly last_failure: string | null;
  /** Present if the next cold boot on this node would change the VM. */
  readonly pending_changes?: readonly string[];
}

/** The field `protection` of `kemari status --json`. */
export interface Protection extends Verdict {
  readonly protected: boolean;
  /** The node that runs the guest. */
  readonly primary: string | null;
  readonly nodes: readonly NodeSummary[];
  /** Present while the VM may need Pacemaker, and Pacemaker waits for this action of another resource. */
  readonly pending_action?: string;
  /** Present if a node lacks a CD-ROM image. */
  readonly missing_media?: readonly MissingMedium[];
}

export interface ReportedHazard extends Hazard {
  readonly cause: (Cause & { readonly node: string }) | undefined;
  readonly delay_ms: number | undefined;
}

export interface VmOverview {
  readonly resource: string;
  readonly protection: Protection;
  /** What the instances report about their hosts and the sync link. */
  readonly host_hazards: readonly ReportedHazard[];
  readonly local: LocalInstance;
  /** Whether the resource has a run directory on this node. */
  readonly is_local: boolean;
  /** Present unless the reason is that of `assess`. A setting of the cluster may explain a `boot` advice, but no `final` one. */
  readonly advice?: 'boot' | 'final';
}

export interface Overview {
  /** The cluster status, or why it is not available. */
  readonly cluster: ClusterStatus | string;
  readonly vms: readonly VmOverview[];
  /** Present if the caller may query neither Pacemaker nor an instance. The other fields mean nothing then. */
  readonly is_denied?: true;
}

/**
 * Reads all VMs, or only the named one. Never throws: a node or a cluster that does not answer is part of the result.
 * @param known a cluster status that the caller has just read
 */
export async function readOverview(
  env: Environment,
  only?: string,
  known?: ClusterStatus,
): Promise<Overview> {
  const queried = known ? Promise.resolve(known) : clusterStatus();
  const cluster = queried.catch(firstLineOf);
  const local = await localResources(env);
  let cib: Promise<Element | undefined> | undefined;
  const configuration = () => (cib ??= cibConfiguration().catch(() => undefined));
  let actions: Promise<PendingAction[]> | undefined;
  const pending = () => (actions ??= pendingActions().catch(() => []));
  const read = async (resource: string): Promise<VmOverview> => {
    // The attribute manager has the current values. The CIB receives them seconds later.
    const [instance, statuses, changes, conditions, hazards, media] = await Promise.all([
      readLocalInstance(resource, env),
      queryAttributes(attributeName('status', resource)),
      pendingAttribute.query(resource),
      queryConditions(resource),
      queryAttributes(attributeName('hazards', resource)),
      queryAttributes(attributeName('media', resource)),
    ]);
    const published = [...statuses].map(([node, status]) => ({
      node,
      status,
      condition: conditions.get(node),
      pending_changes: changes.get(node) ?? [],
    }));
    const evidence = evidenceOf(resource, await cluster, instance.report, published);
    const assessed = protectionOf(evidence);
    const booting = await withBootAdvice(evidence, assessed);
    const advised = await withNewestNode(evidence, booting);
    const fenced = await withFailedFencing(evidence, advised, fencingRecords);
    const protection = await withJournal(evidence, fenced, env, configuration);
    const witness = await readWitness(resource, protection, instance.details, configuration);
    const pending_action = await actionInTheWay(evidence, protection, pending);
    const current = [...media].filter(([node]) => evidence.instances.some((one) => one.node === node));
    const missing_media = missingMedia(new Map(current), protection.primary);
    const reported = evidence.instances.flatMap(({ node }) => hazardsOn(node, evidence, hazards.get(node)));
    return {
      resource,
      protection: {
        ...protection,
        ...(witness && { witness }),
        ...(pending_action && { pending_action }),
        ...(missing_media.length > 0 && { missing_media }),
      },
      host_hazards: await withoutReturnedPeers(resource, reported),
      local: instance,
      is_local: local.includes(resource),
      ...(booting.reason !== assessed.reason && { advice: 'boot' }),
      ...((protection.reason !== booting.reason || isOnJournal(evidence)) && { advice: 'final' }),
    };
  };
  // Start with the known resources, so that a hung cluster causes only one timeout.
  const first = only === undefined ? local : [only];
  const [status, vms] = await Promise.all([cluster, Promise.all(first.map(read))]);
  const configured = typeof status === 'string' || only !== undefined ? [] : status.vms.map(({ id }) => id);
  vms.push(...(await Promise.all(configured.filter((id) => !first.includes(id)).map(read))));
  vms.sort((a, b) => (a.resource < b.resource ? -1 : 1));
  const isBlind =
    vms.every(({ local }) => !local.report) && (await queried.then(() => false, isClusterDenied));
  if (!isBlind) return { cluster: status, vms };
  const next_step = clusterDenial().message;
  const advised = vms.map((vm) => ({ ...vm, protection: { ...vm.protection, next_step } }));
  return { cluster: status, vms: advised, is_denied: true };
}

/** The condition of each node that publishes one. The reason codes cost another query, which a healthy VM does not need. */
export async function queryConditions(resource: string): Promise<ReadonlyMap<string, DatedCondition>> {
  const conditions = new Map<string, DatedCondition>();
  for (const [node, value] of await queryAttributes(attributeName('protection', resource))) {
    const condition = parseCondition(value);
    if (condition) conditions.set(node, condition);
  }
  if ([...conditions.values()].every(({ reason }) => reason === null)) return conditions;
  const causes = await queryAttributes(attributeName('cause', resource));
  for (const [node, condition] of conditions)
    if (condition.reason !== null) condition.cause = parseCause(causes.get(node));
  return conditions;
}

function hazardsOn(node: string, evidence: VmEvidence, value: string | undefined): ReportedHazard[] {
  return parseHazards(value).map(({ reason, cause, delay_ms }) => ({
    reason,
    next_step: remedyFor(cause, node, evidence),
    cause: cause && { code: cause.code, node: cause.node ?? node },
    delay_ms,
  }));
}

/** The primary notices only at its next check that a node has reported its state. */
async function withoutReturnedPeers(resource: string, hazards: ReportedHazard[]): Promise<ReportedHazard[]> {
  const awaited = ({ cause }: ReportedHazard) => (cause?.code === 'peer-unreported' ? cause.node : undefined);
  if (!hazards.some(awaited)) return hazards;
  const states = await queryAttributes(attributeName('node_state', resource));
  return hazards.filter((hazard) => !states.has(awaited(hazard) ?? ''));
}

/** A guest on a failover journal gets no replica in any case. */
function isOnJournal({ instances }: VmEvidence): boolean {
  return instances.some(({ condition }) => condition?.cause?.code === 'failover-journal');
}

function firstLineOf(error: unknown): string {
  return messageOf(error).split('\n')[0] ?? '';
}

/** Prefers the local supervisor's report, and ignores attributes that a killed instance has left behind. Pure. */
export function evidenceOf(
  resource: string,
  cluster: ClusterStatus | string,
  local: InstanceReport | undefined,
  published: readonly InstanceReport[],
): VmEvidence {
  const isActive = (node: string) =>
    typeof cluster !== 'string' &&
    cluster.nodes.some(({ name, online }) => name === node && online) &&
    cluster.instances.some((one) => one.resource === resource && one.node === node);
  const others = published.filter(({ node }) => node !== local?.node && isActive(node));
  return { resource, cluster, instances: local ? [local, ...others] : others };
}

/** Pure. */
export function protectionOf(evidence: VmEvidence): Protection {
  const { resource, cluster, instances } = evidence;
  const { nodes, attributes } = typeof cluster === 'string' ? { nodes: [], attributes: [] } : cluster;
  const names = new Set([...nodes.map(({ name }) => name), ...instances.map(({ node }) => node)]);
  const summaries = [...names].map((node): NodeSummary => {
    const { status, pending_changes = [] } = instances.find((one) => one.node === node) ?? {};
    const failure = attributes.find(
      (one) => one.node === node && one.name === attributeName('last_failure', resource),
    );
    return {
      node,
      role: status === undefined ? null : guestStateOf(status) ? 'primary' : 'secondary',
      status: status ?? withoutInstance(nodes.find(({ name }) => name === node)),
      last_failure: failure?.value ?? null,
      ...(pending_changes.length > 0 && { pending_changes }),
    };
  });
  const verdict = assess(evidence);
  const primary = summaries.find(({ role }) => role === 'primary')?.node ?? null;
  return { protected: verdict.state === 'protected', ...verdict, primary, nodes: summaries };
}

function withoutInstance(node: NodeStatus | undefined): string {
  if (node?.unclean === true) return 'unclean';
  if (node?.online !== true) return 'offline';
  return node.standby && !node.pending ? 'standby' : 'not running';
}
