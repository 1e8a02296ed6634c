// Tests the sync ports of the other nodes for `kemari doctor`.
import type { PortTest } from '../doctor/examine-firewall.js';
import { whyCannotConnect } from '../host/tcp-port.js';
import { isWildcard } from '../pacemaker/sync-address.js';
import { ClusterReader } from '../supervisor/cluster/cluster-reader.js';
import { queryInstances } from '../supervisor/settings/peer-settings.js';

/** Only a running instance listens. It does so in both roles. */
export async function testSyncPorts(resource: string, me: string): Promise<PortTest[]> {
  const instances = await queryInstances(new ClusterReader(resource));
  if (!instances.has(me)) return [];
  const ends = [...instances].flatMap(([peer, { settings }]) =>
    peer === me || !settings || isWildcard(settings.listen.address) ? [] : { peer, ...settings.listen },
  );
  return await Promise.all(
    ends.map(async (end) => ({ resource, ...end, error: await whyCannotConnect(end.address, end.port) })),
  );
}
