// The QEMU devices that a VM needs. See native/src/guest/qemu/command. Pure.
import type { Vm } from '../domain/vm.js';

const DISK_DRIVERS = {
  scsi: 'scsi-hd',
  usb: 'scsi-hd',
  sata: 'ide-hd',
  ide: 'ide-hd',
  xen: 'xen-disk',
} as const;

export function driversOf(vm: Vm): string[] {
  const drivers = [
    // QEMU's list of types omits this alias.
    ...vm.devices.map(({ driver }) => (driver === 'ahci' ? 'ich9-ahci' : driver)),
    ...vm.interfaces.map(({ model }) => (model === 'virtio' ? 'virtio-net-pci' : model)),
    ...vm.disks.map(({ bus }) => (bus ? DISK_DRIVERS[bus] : 'virtio-blk-pci')),
    ...vm.cdroms.map(({ bus }) => (bus === 'scsi' ? 'scsi-cd' : 'ide-cd')),
    vm.tpm?.model,
    vm.rng && 'virtio-rng-pci',
    vm.video && 'VGA',
    vm.guest_agent && 'virtserialport',
  ];
  return [...new Set(drivers.filter((driver) => driver !== undefined))];
}

/** The devices that RHEL omits. */
const REPLACEMENTS = new Map([
  ['usb-bot', "give the USB disk bus='scsi' or bus='virtio'"],
  ['pvpanic-pci', "use <panic model='isa'/>"],
  ['pci-ohci', "give the USB controller model='qemu-xhci'"],
  ['pcnet', "give the interface <model type='e1000'/>"],
]);

/** How to change a domain whose QEMU lacks a device. */
export function replacementOf(driver: string): string {
  return REPLACEMENTS.get(driver) ?? 'remove the device from the domain, or choose another model';
}
