// Defines and boots the guest with virt-install and libvirt, records what it looks like there, and shuts it down.
import type { Lab } from '../../lab/lab.js';
import { LIBVIRT_URI, startLibvirtd, virsh } from '../../lab/libvirt.js';
import { guestEthernetAddress } from '../../lab/networks.js';
import { waitFor } from '../../lab/wait-for.js';
import { RESOURCE } from '../protected-guest.js';
import { createBootEntry, readInventory, type Inventory } from './inventory.js';
import { BOOT_TIMEOUT_MS, waitForBoot } from './ssh.js';

export type Firmware = 'BIOS' | 'UEFI';

/** Pacemaker promotes n1 if the scores are equal, so the guest's NVRAM file starts on the other node. */
export const LIBVIRT_NODE = 'n2';
/** On the storage that both nodes share. */
export const DISK = `/srv/${RESOURCE}.qcow2`;
export const NVRAM = `/var/lib/libvirt/qemu/nvram/${RESOURCE}_VARS.fd`;

export interface LibvirtGuest {
  /** The output of `virsh dumpxml` while the guest runs, and after its shutdown. */
  readonly dumps: { readonly live: string; readonly inactive: string };
  readonly inventory: Inventory;
}

/** All devices except the disk and the NIC are virt-install's defaults. */
export function virtInstallCommand(firmware: Firmware, disk: string): string[] {
  return [
    ...['virt-install', '--connect', LIBVIRT_URI, '--virt-type', 'qemu', '--name', RESOURCE],
    // Debian 12's osinfo-db has no entry for Debian 12.
    ...['--osinfo', 'debian11', '--memory', '512', '--vcpus', '1', '--import', '--noautoconsole'],
    ...['--disk', disk, '--network', `bridge=br0,mac=${guestEthernetAddress(1)}`],
    // With UEFI, virt-install adds a TPM if swtpm is installed.
    ...(firmware === 'UEFI' ? ['--boot', 'uefi'] : []),
  ];
}

export async function runUnderLibvirt(lab: Lab, firmware: Firmware): Promise<LibvirtGuest> {
  const host = lab.node(LIBVIRT_NODE);
  await host.run(['cp', '/run/project/cache/guest-libvirt/disk.qcow2', DISK]);
  await startLibvirtd(host);
  await host.run(virtInstallCommand(firmware, DISK));
  await waitForBoot(lab);
  if (firmware === 'UEFI') await createBootEntry(lab, 'under-libvirt');
  const inventory = await readInventory(lab);
  const live = await virsh(host, 'dumpxml', RESOURCE);
  await virsh(host, 'shutdown', RESOURCE);
  await waitFor(
    'the guest to shut down',
    async () => (await virsh(host, 'domstate', RESOURCE)) === 'shut off',
    {
      timeout_ms: BOOT_TIMEOUT_MS,
      interval_ms: 1000,
    },
  );
  return { dumps: { live, inactive: await virsh(host, 'dumpxml', '--inactive', RESOURCE) }, inventory };
}
