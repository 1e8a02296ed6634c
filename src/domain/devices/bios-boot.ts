// SeaBIOS accepts at most 256 entries in a legacy virtio queue. QEMU's fix for CVE-2026-50626, as in 10.0.13, enlarges
// every queue to 1,024 entries. Only a modern driver can choose a smaller size.
import type { Attachment, Cdrom, Device, Disk, Vm } from '../vm.js';

interface Storage {
  readonly disks: readonly Disk[];
  readonly cdroms: readonly Cdrom[];
  readonly devices: readonly Device[];
}

/** The virtio disks in the boot order, and the SCSI controllers of the drives in it. */
export function virtioBootDevices({ disks, cdroms, devices }: Storage): Attachment[] {
  const drives = [...disks, ...cdroms].filter(({ boot_order }) => boot_order !== undefined);
  const buses = drives.flatMap(({ bus, properties }) => (bus === 'scsi' ? [properties?.['bus']] : []));
  return [
    ...drives.filter(({ bus }) => bus === undefined),
    ...devices.filter(({ properties }) => buses.includes(`${properties['id'] ?? ''}.0`)),
  ];
}

/** Whether the default firmware must read a legacy virtio device to boot the guest. */
export function bootsFromLegacyVirtio(vm: Vm): boolean {
  if (vm.firmware !== undefined || vm.kernel !== undefined) return false;
  return virtioBootDevices(vm).some(({ virtio = 'legacy' }) => virtio === 'legacy');
}
