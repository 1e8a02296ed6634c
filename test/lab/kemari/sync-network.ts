// Selects the network `sync` for replication, with the node attribute that docs/networking.md describes.
import type { Lab } from '../lab.js';

/** Sets the attribute of a node in the cluster to its current address. */
export async function publishSyncAddress(lab: Lab, node: string): Promise<void> {
  const value = lab.inventory.address(node, 'sync');
  // This is what `pcs node attribute` runs. pcs itself would add half a second to each test.
  const command = ['crm_attribute', '--node', node, '--name', 'kemari-sync-address', '--update', value];
  await lab.node(node).run(command);
}

export async function publishSyncAddresses(lab: Lab): Promise<void> {
  await Promise.all(lab.nodes.map((node) => publishSyncAddress(lab, node)));
}
