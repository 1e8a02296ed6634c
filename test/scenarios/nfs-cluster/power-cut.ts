// Runs in the host VM. Cuts the power under a guest whose disk is on NFS: first untuned, and then with a failover journal.
import { FENCE_HOLD } from '../../chaos/pending-fencing.js';
import { hasJournal, tuneWithJournal } from '../../lab/kemari/journal.js';
import { NFS_MOUNT, startNfs, stopNfs } from '../../lab/nfs.js';
import { bootGuest, cutPower, report, say } from '../host-vm-cluster.js';
import { installInHostVm } from '../host-vm-install.js';
import { RESOURCE, type ProtectedGuest } from '../protected-guest.js';

const IMAGE = `${NFS_MOUNT}/vm1.img`;

async function withJournal(guest: ProtectedGuest): Promise<object> {
  const { lab } = guest;
  say('tuning the cluster');
  await tuneWithJournal(guest);
  const { primary, secondary } = await guest.armed();
  await lab.idle(secondary);
  await lab.node(secondary).run(['touch', FENCE_HOLD]);
  const result = await cutPower(guest, primary, async (writer) => {
    await writer.waitForEntries(5);
    say('the guest writes to its journal');
    const { journal } = await guest.engine(secondary);
    await lab.node(secondary).run(['rm', FENCE_HOLD]);
    return { journal: journal?.state };
  });
  return { ...result, is_merged: !hasJournal(lab, secondary, RESOURCE) };
}

await installInHostVm(IMAGE);
await report('nfs-cluster', { default_timers: true, qdevice: true }, async (guest) => {
  await startNfs(guest.lab);
  try {
    const primary = await bootGuest(guest, {}, IMAGE);
    const file_system = await guest.lab.node(primary).run(['findmnt', '-no', 'FSTYPE', '--target', IMAGE]);
    return [{ file_system, ...(await cutPower(guest, primary)) }, await withJournal(guest)];
  } finally {
    await stopNfs(guest.lab);
  }
});
