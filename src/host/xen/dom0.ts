// What the files of this host say about Xen. Nothing here starts a process, so a KVM host pays one failed read.
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';

/** XENFEAT_dom0 in xen/include/public/features.h. */
const FEATURE_DOM0 = 1 << 11;

/** A path of the host's Xen installation. Tests relocate these with KEMARI_XEN_ROOT. */
export function xenPath(path: string): string {
  return join(process.env['KEMARI_XEN_ROOT'] ?? '/', path);
}

async function property(name: string): Promise<string> {
  return (await readFile(xenPath(`/sys/hypervisor/${name}`), 'utf8').catch(() => '')).trim();
}

/** Whether this system is Xen's control domain. A guest of Xen also has /sys/hypervisor. */
export async function isDom0(): Promise<boolean> {
  if ((await property('type')) !== 'xen') return false;
  // The last eight digits are the first 32 features.
  return (Number.parseInt((await property('properties/features')).slice(-8), 16) & FEATURE_DOM0) !== 0;
}

/** The release of the running hypervisor, such as 4.20. @returns undefined outside dom0 */
export async function runningXen(): Promise<string | undefined> {
  if (!(await isDom0())) return undefined;
  return `${await property('version/major')}.${await property('version/minor')}`;
}
