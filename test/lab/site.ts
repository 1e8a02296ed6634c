// Stops and starts all nodes of the cluster together.
import type { Lab } from './lab.js';
import { stopCluster } from './node-changes.js';

export const SITE_STOPS = ['a power failure', 'a shutdown'] as const;
export type SiteStop = (typeof SITE_STOPS)[number];

/** Returns when all nodes are off. A shutdown is like `pcs cluster stop --all`, followed by `poweroff`. */
export async function stopSite(lab: Lab, how: SiteStop): Promise<void> {
  if (how === 'a shutdown') await Promise.all(lab.nodes.map((node) => stopCluster(lab, node)));
  await Promise.all(lab.nodes.map((node) => lab.power.off(node)));
}

export async function startSite(lab: Lab): Promise<void> {
  await Promise.all(lab.nodes.map((node) => lab.power.on(node)));
}
