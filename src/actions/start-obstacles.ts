// Looks for the obstacles of a failed start without starting anything. See `repeat-start.ts`.
import type { Environment } from '../common/paths.js';
import { containerOf } from '../config/disk-location.js';
import { missingForNetwork } from '../config/host-support.js';
import { readVm } from '../config/read-config.js';
import { checkFiles } from '../config/requirements.js';
import { UnresolvedNameError } from '../config/resolve-hosts.js';
import { addressesOf } from '../config/sync-addresses.js';
import { imagesOf } from '../domain/disk-source.js';
import type { Vm } from '../domain/vm.js';
import { whyUnopenable } from '../host/images.js';
import { hostProbes } from '../host/probes.js';
import { stampOf } from '../host/reachable.js';
import { availableMemoryMib } from '../host/resources.js';
import { readParameters } from '../pacemaker/parameters.js';

/** Whether the VM's files have changed since the previous check. Undefined while an obstacle is visible. */
export type Arrival = 'changing' | 'unchanged' | undefined;

/** What the failed start has reported as missing: a file, or the address of the node's host name. */
interface Awaited {
  readonly file: string | undefined;
  readonly name: boolean;
}

/** Returns a check that never throws. It reads the domain XML each time, because the operator may correct it. */
export function watchObstacles(env: Environment, node: string, awaited: Awaited): () => Promise<Arrival> {
  let previous: string | undefined;
  return async () => {
    const vm = await configuredVm(env).catch(() => undefined);
    const images = vm?.disks.flatMap(imagesOf).map(containerOf) ?? [];
    const files = images.flatMap(({ name, is_remote }) => (is_remote ? [] : name)).concat(awaited.file ?? []);
    const stamps = await Promise.all(files.map((file) => stampOf(file, 'readable')));
    const before = previous;
    previous = stamps.map((stamp) => stamp?.changed).join();
    const reasons = await Promise.all(images.filter(({ is_remote }) => is_remote).map(whyUnopenable));
    if (stamps.includes(undefined) || reasons.some((reason) => reason !== undefined)) return undefined;
    if (vm && ((await lacksMemory(vm)) || (await missingForNetwork(vm, hostProbes())).length > 0))
      return undefined;
    if (awaited.name && (await lacksName(env, node))) return undefined;
    return previous === before ? 'unchanged' : 'changing';
  };
}

/** Whether a file of the VM is missing or unusable. */
export async function lacksFiles(env: Environment): Promise<boolean> {
  try {
    await checkFiles(await configuredVm(env), readParameters(env));
    return false;
  } catch {
    return true;
  }
}

async function configuredVm(env: Environment): Promise<Vm> {
  return await readVm(readParameters(env).config, { qemu_commandline: true });
}

/** The engine needs a little more, and also obeys the limits of its cgroup. A Xen guest takes no memory of dom0. */
async function lacksMemory({ memory_mib, xen }: Vm): Promise<boolean> {
  return !xen && ((await availableMemoryMib()) ?? Infinity) < memory_mib;
}

async function lacksName(env: Environment, node: string): Promise<boolean> {
  try {
    await addressesOf(readParameters(env));
    return false;
  } catch (error) {
    return error instanceof UnresolvedNameError && !error.resolved.has(node);
  }
}
