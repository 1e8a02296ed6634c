// A Xen domain outlives its QEMU and the engine, so their death does not prove that the guest is dead. The domains of
// an instance are found by name, which needs neither a run directory nor the domain XML.
import { AgentError, messageOf } from '../../common/error.js';
import type { ResourcePaths } from '../../common/paths.js';
import { xenDomainName } from '../../config/xen-spec.js';
import { isDom0 } from '../../host/xen/dom0.js';
import { destroyDomain, listDomains, type XenDomain } from '../../host/xen/xl.js';
import { wasXenGuest } from './xen-marker.js';

/** Returns this node's name in the cluster, or undefined if that is unknown. */
export type NodeLookup = () => Promise<string | undefined> | string | undefined;

function unprovenError(resource: string, why: string): AgentError {
  return new AgentError('survivor', `the Xen domain of ${resource} may still run: fence this node (${why})`);
}

/**
 * The ids of the instance's domains that Xen could still run. Outside dom0, there are none.
 * @throws AgentError survivor: the instance may have a domain, and the domains cannot be listed
 */
export async function findXenDomains({ resource }: ResourcePaths, node: NodeLookup): Promise<number[]> {
  if (!(await isDom0())) return [];
  let domains: XenDomain[];
  try {
    domains = await listDomains();
  } catch (error) {
    // The resource may not be a Xen guest, or Pacemaker may probe it before Xen's services have started.
    if (!wasXenGuest(resource)) return [];
    throw unprovenError(resource, messageOf(error));
  }
  const nameless = domains.find(({ id, name, state }) => id !== 0 && !name && state === 'running');
  if (nameless && wasXenGuest(resource))
    throw unprovenError(resource, `xenstore has lost the name of domain ${nameless.id}`);
  const prefix = xenDomainName(resource, '');
  const found = domains.filter(({ name, state }) => state !== 'dying' && name?.startsWith(prefix));
  // Several nodes can share one hypervisor. If this node's name is unknown, every match counts.
  const own = found.length === 0 ? undefined : await node();
  return found
    .filter(({ name }) => own === undefined || name === xenDomainName(resource, own))
    .map(({ id }) => id);
}

/**
 * Destroys the instance's domains. The engine must be dead, so that it creates no other.
 * @throws AgentError survivor: a domain remains, or the domains cannot be listed
 */
export async function destroyXenDomains(paths: ResourcePaths, node: NodeLookup): Promise<void> {
  const ids = await findXenDomains(paths, node);
  if (ids.length === 0) return;
  // Only the list is proof: xl also fails if the domain has just gone, or if its QEMU is already dead.
  const failures = await Promise.all(ids.map((id) => destroyDomain(id).then(() => undefined, messageOf)));
  const [left] = await findXenDomains(paths, node);
  if (left !== undefined)
    throw unprovenError(paths.resource, failures[ids.indexOf(left)] ?? `domain ${left} outlived xl destroy`);
}
