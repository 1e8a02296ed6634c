// Runs in the host VM. Cuts the power of each node in turn, so the second replica comes from a promoted QEMU's dirty log.
import { DISK, bootGuest, cutPower, report } from '../host-vm-cluster.js';
import { installInHostVm } from '../host-vm-install.js';

await installInHostVm(DISK);
await report('kvm-cluster', {}, async (guest) => {
  const first = await bootGuest(guest, { disk_mode: 'replicated', tracker: 'kvm-log' });
  const results: object[] = [];
  for (const primary of [first, guest.other(first)]) {
    const { accel, tracker }: { accel: string; tracker?: string } = await guest.engine(primary);
    results.push({ accel, tracker, ...(await cutPower(guest, primary)) });
  }
  return results;
});
