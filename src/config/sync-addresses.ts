import { AgentError } from '../common/error.js';
import type { Element } from '../common/xml.js';
import type { KnownAddresses } from './sync-endpoints.js';
import { attributesOfNodes, namesOfNodes, nodeNamesById } from '../pacemaker/cib.js';
import { parseCmap, standbyLinksFirst } from '../pacemaker/corosync-links.js';
import type { ParameterValues } from '../pacemaker/parameters.js';
import {
  SYNC_ADDRESS_ATTRIBUTE,
  isWildcard,
  parseSyncAddress,
  type SyncAddress,
} from '../pacemaker/sync-address.js';
import { cibNodes, corosyncMap } from '../pacemaker/tools.js';
import { lookUpNodes, resolveHosts } from './resolve-hosts.js';

/** Returns the nodes section of the CIB. */
export type NodeReader = () => Promise<Element>;

/**
 * Returns the nodes' IP addresses for replication. The first source that is set wins: sync_address, migration_network_suffix,
 * the node attributes, a Corosync link.
 *
 * @param linkInUse the Corosync link of a running instance; it overrides links and node attributes that were added since its start
 * @throws AgentError bad-config: an address is missing or invalid; unavailable: the cluster or the resolver does not answer
 */
export async function addressesOf(
  values: ParameterValues,
  linkInUse?: number,
  readNodes: NodeReader = cibNodes,
): Promise<KnownAddresses> {
  if (usesSuffix(values))
    return {
      addresses: await lookUpNodes(namesOfNodes(await readNodes()), values.migration_network_suffix),
      from: "the cluster's node list",
    };
  const hosts = await hostsOf(values, linkInUse, readNodes);
  return { ...hosts, addresses: await resolveHosts(hosts.addresses) };
}

/** Lists the same nodes as `addressesOf` without resolving host names. @throws AgentError as `addressesOf` */
export async function nodesOf(values: ParameterValues): Promise<readonly string[]> {
  return usesSuffix(values) ? namesOfNodes(await cibNodes()) : [...(await hostsOf(values)).addresses.keys()];
}

function usesSuffix({ sync_address, migration_network_suffix }: ParameterValues): boolean {
  return !sync_address && migration_network_suffix !== '';
}

async function hostsOf(
  { sync_address }: ParameterValues,
  linkInUse?: number,
  readNodes: NodeReader = cibNodes,
): Promise<KnownAddresses> {
  if (sync_address) return { addresses: sync_address, from: 'parameter sync_address' };
  const nodes = await readNodes();
  const attributes = attributesOfNodes(nodes, SYNC_ADDRESS_ATTRIBUTE);
  if (attributes.size > 0 && linkInUse === undefined) return fromAttributes(attributes);
  return await fromCorosync(nodes, linkInUse);
}

function fromAttributes(attributes: ReadonlyMap<string, string>): KnownAddresses {
  const from = `node attribute ${SYNC_ADDRESS_ATTRIBUTE}`;
  const addresses = new Map<string, SyncAddress>();
  for (const [node, value] of attributes) {
    const parsed = parseSyncAddress(value);
    if (!parsed || isWildcard(parsed.address))
      throw new AgentError(
        'bad-config',
        `${from} of ${node} is "${value.slice(0, 80)}": use an address or host name that the other nodes can reach`,
      );
    addresses.set(node, parsed);
  }
  if (addresses.size < 2)
    throw new AgentError(
      'bad-config',
      `only ${[...addresses.keys()].join()} has a sync address. For each other node, run: pcs node attribute NODE ${SYNC_ADDRESS_ATTRIBUTE}=ADDRESS`,
    );
  return { addresses, from };
}

async function fromCorosync(nodes: Element, linkInUse: number | undefined): Promise<KnownAddresses> {
  const links = standbyLinksFirst(parseCmap(await corosyncMap()), nodeNamesById(nodes));
  const link = links.find(({ number }) => number === linkInUse) ?? links[0];
  if (!link)
    throw new AgentError(
      'bad-config',
      'corosync.conf does not list a name and an address for every node: set the parameter sync_address',
    );
  return {
    addresses: new Map([...link.hosts].map(([node, address]) => [node, { address, port: undefined }])),
    from: `Corosync link ${link.number}`,
    corosync_link: link.number,
  };
}
