import { attributeName } from '../common/node-attributes.js';
import { descendants, type Element } from '../common/xml.js';
import { exitCode } from './exit-codes.js';
import { fromAscii } from './ascii.js';
import { mayBeShortened, wholeReason } from './exit-reason.js';
import { INFINITY } from './resource-settings.js';

export interface NodeStatus {
  readonly name: string;
  readonly online: boolean;
  /** The node needs fencing or is being fenced. */
  readonly unclean: boolean;
  /** The node has joined Corosync, but not yet Pacemaker. crm_mon also reports such a node as in standby. */
  readonly pending: boolean;
  /** Pacemaker is stopping there. */
  readonly shutdown?: true;
  readonly standby: boolean;
  readonly maintenance: boolean;
}

export interface InstanceStatus {
  readonly resource: string;
  readonly role: string;
  readonly node: string;
  readonly failed: boolean;
  /** False in maintenance mode. */
  readonly managed: boolean;
  /** An operation that is under way, such as Promoting. */
  readonly pending: string | undefined;
}

export interface FailedOperation {
  readonly operation: string;
  readonly node: string;
  readonly exit_code: number;
  readonly exit_reason: string;
}

export interface NodeAttribute {
  readonly node: string;
  readonly name: string;
  readonly value: string;
}

/** A resource of the agent ocf:kemari:vm. */
export interface ConfiguredVm {
  readonly id: string;
  readonly clone: string | undefined;
  /** Its target role is Stopped. */
  readonly disabled: boolean;
  /** False in maintenance mode, and after `pcs resource unmanage`. */
  readonly managed: boolean;
}

/** A location constraint that forbids a node to run or to promote a resource. */
export interface Ban {
  /** If the constraint has a rule, this is the id of the rule. */
  readonly id: string;
  readonly resource: string;
  readonly node: string;
  /** The node may still run a secondary. */
  readonly promoted_only: boolean;
}

export interface ClusterStatus {
  readonly quorate: boolean;
  readonly dc: string | undefined;
  readonly nodes: readonly NodeStatus[];
  readonly vms: readonly ConfiguredVm[];
  readonly instances: readonly InstanceStatus[];
  readonly failures: readonly FailedOperation[];
  readonly attributes: readonly NodeAttribute[];
  readonly bans: readonly Ban[];
}

/** Captures the resource and the action. */
const OPERATION_KEY = /^(.+?)(?::\d+)?_([a-z]+)_\d+$/;

/**
 * Completes the exit reasons that the agent has shortened for Pacemaker.
 * @param query returns the values of a node attribute, by node
 */
export async function withWholeReasons(
  status: ClusterStatus,
  query: (name: string) => Promise<ReadonlyMap<string, string>>,
): Promise<ClusterStatus> {
  const complete = async (failure: FailedOperation): Promise<FailedOperation> => {
    const { operation, node, exit_reason } = failure;
    const vm = status.vms.find(({ id }) => id === OPERATION_KEY.exec(operation)?.[1]);
    if (!vm || !mayBeShortened(exit_reason)) return failure;
    const published = await query(attributeName('exit_reason', vm.id));
    return { ...failure, exit_reason: wholeReason(exit_reason, node, published.get(node)) };
  };
  return { ...status, failures: await Promise.all(status.failures.map(complete)) };
}

/** The failed actions of a resource, with a line of text for each. A degraded result is not a failure. Pure. */
export function failuresOf({ failures, attributes }: ClusterStatus, resource: string) {
  return failures.flatMap(({ operation, node, exit_code, exit_reason }) => {
    const [, id, action] = OPERATION_KEY.exec(operation) ?? [];
    if (id !== resource || exit_code === exitCode.degraded_promoted) return [];
    // `crm_resource --fail` takes no reason. Pacemaker records it as a "Simulated failure" of asyncmon.
    const cause = attributes.find(
      (one) => one.node === node && one.name === attributeName('last_failure', resource),
    );
    const reason = action === 'asyncmon' && cause ? cause.value : exit_reason;
    return [{ node, summary: `${operation} failed on ${node}${reason === '' ? '' : `: ${reason}`}` }];
  });
}

function readVms(document: Element): ConfiguredVm[] {
  const clones = descendants(document, 'clone');
  const vms = descendants(document, 'resource')
    .filter((one) => /^ocf::?kemari:vm$/.test(one.attributes.get('resource_agent') ?? '') && !isRemoved(one))
    .map((resource) => {
      const clone = clones.find((one) => descendants(one, 'resource').includes(resource));
      const target = resource.attributes.get('target_role') ?? clone?.attributes.get('target_role');
      const id = resource.attributes.get('id')?.replace(/:\d+$/, '') ?? '';
      const [disabled, managed] = [target?.toLowerCase() === 'stopped', isTrue(resource, 'managed')];
      return { id, clone: clone?.attributes.get('id'), disabled, managed };
    });
  return [...new Map(vms.map((vm) => [vm.id, vm])).values()];
}

/** Pacemaker 3.0.2 has deprecated the name `orphaned`. */
function isRemoved(resource: Element): boolean {
  return isTrue(resource, 'removed') || isTrue(resource, 'orphaned');
}

function isTrue(element: Element, name: string): boolean {
  return element.attributes.get(name) === 'true';
}

const ENTITIES: Readonly<Record<string, string>> = { amp: '&', apos: "'", quot: '"', lt: '<', gt: '>' };

/** crm_mon escapes an exit reason twice. */
function unescapeReason(reason: string): string {
  return reason.replaceAll(/&(amp|apos|quot|lt|gt);/g, (entity, name: string) => ENTITIES[name] ?? entity);
}

/** Parses `crm_mon --output-as=xml` of Pacemaker 2.1 and 3.0. Pure. */
export function readClusterStatus(document: Element): ClusterStatus {
  const [dc] = descendants(document, 'current_dc');
  const nodes = descendants(document, 'nodes').flatMap((list) => descendants(list, 'node'));
  return {
    quorate: dc !== undefined && isTrue(dc, 'with_quorum'),
    dc: dc?.attributes.get('name'),
    nodes: nodes.map((node) => ({
      name: node.attributes.get('name') ?? '',
      online: isTrue(node, 'online'),
      unclean: isTrue(node, 'unclean'),
      pending: isTrue(node, 'pending'),
      ...(isTrue(node, 'shutdown') && { shutdown: true }),
      standby: isTrue(node, 'standby'),
      maintenance: isTrue(node, 'maintenance'),
    })),
    vms: readVms(document),
    instances: descendants(document, 'resource').flatMap((resource) =>
      descendants(resource, 'node').map((node) => ({
        resource: resource.attributes.get('id') ?? '',
        role: resource.attributes.get('role') ?? '',
        node: node.attributes.get('name') ?? '',
        failed: isTrue(resource, 'failed'),
        managed: isTrue(resource, 'managed'),
        pending: resource.attributes.get('pending'),
      })),
    ),
    failures: descendants(document, 'failure').map((failure) => ({
      operation: failure.attributes.get('op_key') ?? failure.attributes.get('id') ?? '',
      node: failure.attributes.get('node') ?? '',
      exit_code: Number(failure.attributes.get('exitcode')),
      exit_reason: fromAscii(unescapeReason(failure.attributes.get('exitreason') ?? '')),
    })),
    bans: descendants(document, 'ban')
      .filter(({ attributes }) => Number(attributes.get('weight')) <= -INFINITY)
      .map(({ attributes }) => ({
        id: attributes.get('id') ?? '',
        resource: attributes.get('resource') ?? '',
        node: attributes.get('node') ?? '',
        promoted_only: attributes.get('promoted-only') === 'true',
      })),
    attributes: descendants(document, 'node_attributes').flatMap((list) =>
      descendants(list, 'node').flatMap((node) =>
        descendants(node, 'attribute').map(({ attributes }) => ({
          node: node.attributes.get('name') ?? '',
          name: attributes.get('name') ?? '',
          value: fromAscii(attributes.get('value') ?? ''),
        })),
      ),
    ),
  };
}
