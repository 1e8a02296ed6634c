// The invariant of the steps that damage a node's files: if `kemari status --check` passes, the guest boots again after the
// whole cluster has restarted, with equal disks and every acknowledged write.
import { startSite, stopSite, type SiteStop } from '../../lab/site.js';
import { RSH_OPTION, withRemoteShell } from '../../scenarios/operations/remote-shell.js';
import type { ProtectedGuest } from '../../scenarios/protected-guest.js';
import type { Fault } from '../fault.js';
import { waitUntilPassing } from '../status-check.js';

export const restartOfCluster = (how: SiteStop): Fault => ({
  name: `restart of the cluster after ${how}`,
  mayReboot: true,
  begin: async ({ guest }) => {
    await guest.lab.note(await waitUntilPassing(guest), 'kemari status --check has passed');
    await stopSite(guest.lab, how);
    await startSite(guest.lab);
  },
});

/** Throws unless `kemari verify` finds equal disks. */
export async function assertEqualDisks(guest: ProtectedGuest): Promise<void> {
  const primary = await guest.protected();
  const verify = ['kemari', 'verify', guest.resource, ...RSH_OPTION];
  await withRemoteShell(guest, guest.other(primary), () => guest.lab.node(primary).run(verify));
}
