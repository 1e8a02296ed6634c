// The nodes of a test cluster in dom0 share one hypervisor, so a node's domains outlive its processes.
import { command } from './command.js';

/** The domain names in the output of `xl list` that belong to `node`. Kemari names a domain kemari-RESOURCE@NODE. */
export function domainsOf(node: string, list: string): string[] {
  const names = list.split('\n').map((line) => line.split(' ')[0] ?? '');
  return names.filter((name) => name.endsWith(`@${node}`));
}

/** Destroys the domains of a node that has lost power. */
export async function destroyDomains(node: string): Promise<void> {
  for (const name of domainsOf(node, await command('xl', ['list']))) {
    // xl signals the device model by a PID from the node's namespace. In an empty namespace, the PID matches no process.
    await command('unshare', ['--pid', '--fork', 'xl', 'destroy', name]);
  }
}
