import { descendants, type Element } from '../common/xml.js';

export interface NodeStatus {
  readonly name: string;
  readonly online: boolean;
  /** The node needs fencing or is being fenced. */
  readonly unclean: boolean;
  /** The node has joined Corosync, but not yet Pacemaker. */
  readonly pending: boolean;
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

export interface ClusterStatus {
  readonly quorate: boolean;
  readonly dc: string | undefined;
  readonly nodes: readonly NodeStatus[];
  readonly instances: readonly InstanceStatus[];
  readonly failures: readonly FailedOperation[];
  readonly attributes: readonly NodeAttribute[];
}

/** The status attribute that `crm_mon -A` displays. */
export function statusAttribute(resource: string): string {
  return `kemari-${resource}`;
}

function isTrue(element: Element, name: string): boolean {
  return element.attributes.get(name) === 'true';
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
      standby: isTrue(node, 'standby'),
      maintenance: isTrue(node, 'maintenance'),
    })),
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
      exit_reason: failure.attributes.get('exitreason') ?? '',
    })),
    attributes: descendants(document, 'node_attributes').flatMap((list) =>
      descendants(list, 'node').flatMap((node) =>
        descendants(node, 'attribute').map(({ attributes }) => ({
          node: node.attributes.get('name') ?? '',
          name: attributes.get('name') ?? '',
          value: attributes.get('value') ?? '',
        })),
      ),
    ),
  };
}
