import { AgentError } from '../common/error.js';
import { FIRST_SYNC_PORT } from '../pacemaker/parameters.js';
import type { SyncAddresses } from '../pacemaker/sync-address.js';

/** The engine's limit. A Corosync cluster has at most 32 nodes. */
const PEERS_MAX = 31;

interface Endpoint {
  readonly address: string;
  readonly port: number;
}

/** The endpoints on which this node and its peers listen. */
export interface SyncEndpoints {
  readonly listen: Endpoint;
  readonly peers: readonly (Endpoint & { readonly node: string })[];
}

export interface KnownAddresses {
  readonly addresses: SyncAddresses;
  /** The source of the addresses, for error messages. */
  readonly from: string;
  /** Set if the source is a Corosync link. */
  readonly corosync_link?: number;
  /** The peers whose names do not resolve are left out. */
  readonly is_partial?: true;
}

/**
 * @param port undefined selects the first port of the automatic range
 * @throws AgentError bad-config: this node has no address, there is no peer, or two nodes share an endpoint
 */
export function syncEndpoints(
  { addresses, from, is_partial }: KnownAddresses,
  port: number | undefined,
  node: string,
): SyncEndpoints {
  const endpoint = (name: string): Endpoint | undefined => {
    const found = addresses.get(name);
    return found && { address: found.address, port: found.port ?? port ?? FIRST_SYNC_PORT };
  };
  const names = [...addresses.keys()];
  const listen = endpoint(node);
  if (!listen) {
    throw new AgentError(
      'bad-config',
      `${from} does not list this node, ${node}: use the names that crm_node -l shows (found ${names.join(', ')})`,
    );
  }
  const peers = names
    .filter((name) => name !== node)
    .flatMap((name) => {
      const end = endpoint(name);
      return end ? [{ node: name, ...end }] : [];
    });
  const all = [{ node, ...listen }, ...peers];
  const where = ({ address, port }: Endpoint) => `${address} ${port}`;
  for (const [index, one] of all.entries()) {
    const same = all.slice(0, index).find((other) => where(other) === where(one));
    if (!same) continue;
    throw new AgentError(
      'bad-config',
      `${same.node} and ${one.node} have the same sync address ${one.address}, port ${one.port}: give each node its own`,
    );
  }
  if (peers.length === 0 && !is_partial) {
    throw new AgentError(
      'bad-config',
      `only ${node} has a sync address: add at least one other node to hold the replica`,
    );
  }
  if (peers.length > PEERS_MAX) {
    throw new AgentError(
      'bad-config',
      `${names.length} nodes have a sync address: ${PEERS_MAX + 1} at most are possible`,
    );
  }
  return { listen, peers };
}
