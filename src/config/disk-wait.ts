// Finds out whether the disks of a VM make its failover wait for the fencing.
import type { Vm } from '../domain/vm.js';
import type { ParameterValues } from '../pacemaker/parameters.js';
import { locateStores } from './device-store.js';
import { journalObstacle, sharedDiskWait } from './journal-obstacle.js';
import { replicatedDisks, sharedDisks } from './replicated-disks.js';

export interface DiskWait {
  /** Why the disks make a promotion wait for the fencing. */
  readonly disk_wait: string | undefined;
  /** A failover journal would remove that wait. */
  readonly lacks_journal?: boolean;
}

/** @throws AgentError if a mount cannot be inspected */
export async function diskWaitOf(vm: Vm, values: ParameterValues): Promise<DiskWait> {
  const replicated = replicatedDisks(vm, values);
  const stores = (await locateStores(vm, values)).filter(({ mode }) => mode !== 'replicated');
  const [shared] = [...sharedDisks(vm, replicated), ...stores.map(({ path }) => path)];
  if (shared === undefined) return { disk_wait: undefined };
  if (vm.xen) return { disk_wait: sharedDiskWait(shared) };
  if (values.boot_elsewhere)
    return { disk_wait: `${sharedDiskWait(shared)}, and boot_elsewhere=true excludes a failover journal` };
  const obstacle = await journalObstacle(
    vm.disks.filter((one) => !one.read_only && !replicated.has(one.name)),
  );
  if (obstacle !== undefined || values.failover_journal_mib > 0) return { disk_wait: obstacle };
  return { disk_wait: sharedDiskWait(shared), lacks_journal: true };
}
