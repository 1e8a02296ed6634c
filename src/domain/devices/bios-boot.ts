// SeaBIOS accepts at most 256 entries in a legacy virtio queue. QEMU's fix for CVE-2026-50626, as in 10.0.13, enlarges
// every queue to 1,024 entries. Only a modern driver can choose a smaller size.
import type { Attachment, Cdrom, Device, Disk, Vm } from '../vm.js';

interface Storage {
  readonly disks: readonly Disk[];
  readonly cdroms: readonly Cdrom[];
  readonly devices: readonly Device[];
}

const hasBootOrder = ({ boot_order }: Disk | Cdrom): boolean => boot_order !== undefined;

/** The virtio disks that SeaBIOS can boot from, and the SCSI controllers of such drives. */
export function virtioBootDevices({ disks, cdroms, devices }: Storage): Attachment[] {
  // If the boot order names only CD-ROM drives and they are empty, SeaBIOS falls back to a disk.
  const bootDisks = disks.some(hasBootOrder) ? disks.filter(hasBootOrder) : disks;
  const drives = [...bootDisks, ...cdroms.filter(hasBootOrder)];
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
