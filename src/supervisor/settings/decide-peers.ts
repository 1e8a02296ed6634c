// Decides which nodes the engine dials and which nodes the fencing decisions consider. Pure.
import type { SyncEndpoints } from '../../config/sync-endpoints.js';
import type { EngineStatus } from '../../engine/messages.js';
import { coldBootNames, differingNames } from '../../pacemaker/parameter-texts.js';
import type { Instances, PublishedSettings } from './peer-settings.js';

export type BootSettings = Pick<PublishedSettings, 'values' | 'shared' | 'domain'>;

/** Whether two instances would boot different guests. A replica must then not be built: it could overwrite other disks. */
export function bootsDifferently(resource: string, one: BootSettings, other: BootSettings): boolean {
  const names = coldBootNames.filter((name) => one.shared.includes(name) && other.shared.includes(name));
  return differingNames(resource, names, one.values, other.values).length > 0;
}

/**
 * Whether an instance would resume the guest with the bridges, disks and passwords of an earlier domain XML. The files of two
 * nodes may differ, so each is compared only with itself. While the guest's node has an edit pending too, the edit must wait.
 */
export function lagsBehind(instance: BootSettings, guest: BootSettings): boolean {
  return instance.domain === 'edited' && guest.domain === 'current';
}

/**
 * The nodes that may receive a replica. A running instance is dialed where it listens. Its entry has `rdma` once both
 * nodes have applied rdma=true, so that the engine replaces a link that fell back to TCP before that.
 */
export function peersToDial(
  resource: string,
  configured: SyncEndpoints['peers'],
  own: BootSettings,
  instances: Instances,
): SyncEndpoints['peers'] {
  const peers = configured.flatMap((peer) => {
    const { role, settings } = instances.get(peer.node) ?? {};
    if (!settings) return [peer];
    if (bootsDifferently(resource, own, settings)) return [];
    // A node keeps a replica that it has.
    if (role === 'secondary' && lagsBehind(settings, own)) return [];
    const rdma = [own, settings].every(
      ({ values }) => differingNames(resource, ['rdma'], values, {}).length > 0,
    );
    return [{ node: peer.node, ...settings.listen, ...(rdma && { rdma }) }];
  });
  // A running instance may still listen on an endpoint that the configuration has given to a stopped node.
  return peers.filter(
    ({ node, address, port }) =>
      instances.has(node) ||
      !peers.some((other) => other.node !== node && other.address === address && other.port === port),
  );
}

export interface MembershipEvidence {
  readonly me: string;
  /** The nodes that the fencing decisions have considered so far. */
  readonly known: readonly string[];
  readonly configured: readonly string[];
  /** The nodes of the cluster, if they were queried. */
  readonly members?: readonly string[] | undefined;
  readonly instances: Instances;
  readonly engine: Pick<EngineStatus, 'state' | 'peer'> | undefined;
}

/**
 * The nodes that may have the guest or a replica. A node that leaves the configuration may still have either, or the
 * newest disks. It is forgotten only in two cases:
 * - This node and another one have the guest and its only replica.
 * - This node has neither, and the operator has also removed that node from the cluster.
 */
export function peersToFence(evidence: MembershipEvidence): string[] {
  const { me, known, configured, members, instances, engine } = evidence;
  const isPaired =
    (engine?.state === 'protected' || engine?.state === 'in-sync') &&
    engine.peer.connected &&
    !engine.peer.silent;
  const partner = engine?.peer.node ?? undefined;
  const holders = [...instances].filter(([, { role }]) => role !== 'secondary').map(([node]) => node);
  const isRemoved = (node: string) => engine?.state === 'empty' && members?.includes(node) === false;
  const kept = isPaired ? [] : known.filter((node) => !isRemoved(node));
  const nodes = [...configured, ...kept, ...holders];
  if (isPaired && partner !== undefined) nodes.push(partner);
  return [...new Set(nodes)].filter((node) => node !== me);
}
