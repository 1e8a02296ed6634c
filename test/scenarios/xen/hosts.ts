// Prepares two cluster nodes in dom0 for a Xen guest with a replicated disk.
import { copyFile, mkdir, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { execa } from 'execa';
import { makeSyncKey } from '../../../src/config/sync-key.js';
import { guestCmdline } from '../../host-vm/xen/xen.js';
import { domainPath } from '../../lab/kemari/domain.js';
import { SYNC_KEY } from '../../lab/kemari/install.js';
import { GUEST_ADDRESS, guestEthernetAddress } from '../../lab/networks.js';
import { PROJECT } from '../../lab/project.js';
import { DISK } from '../host-vm-cluster.js';
import { RESOURCE } from '../protected-guest.js';

const IMAGES = '/var/lib/images';

const domainXml = (cmdline: string) => `<domain type='xen'>
  <name>${RESOURCE}</name>
  <uuid>6f1c1d2e-3a4b-4c5d-8e6f-7a8b9c0d1e2f</uuid>
  <memory unit='MiB'>128</memory>
  <vcpu>1</vcpu>
  <os>
    <type arch='x86_64' machine='xenfv'>hvm</type>
    <kernel>${IMAGES}/vmlinuz</kernel>
    <initrd>${IMAGES}/initrd.gz</initrd>
    <cmdline>${cmdline} kemari.shell=1</cmdline>
  </os>
  <features><acpi/><apic/><pae/></features>
  <clock offset='utc'><timer name='tsc' mode='native'/></clock>
  <devices>
    <disk type='file' device='disk'>
      <driver name='qemu' type='raw'/>
      <source file='${DISK}'/>
      <target dev='hda' bus='ide'/>
    </disk>
    <interface type='bridge'>
      <mac address='${guestEthernetAddress(1)}'/>
      <source bridge='br0'/>
      <model type='virtio'/>
    </interface>
    <console type='pty'/>
  </devices>
</domain>
`;

/**
 * Installs Kemari's packages and the guest in dom0, before the cluster starts. Each node sees these files through its own overlay.
 * The nodes then share the pages of the programs, so the emulator translates their code only once.
 */
export async function installInDom0(packages: readonly string[]): Promise<void> {
  await execa('dpkg', ['--force-unsafe-io', '--install', ...packages]);
  await mkdir('/etc/kemari', { recursive: true });
  await makeSyncKey(SYNC_KEY, false);
  await writeFile(domainPath(RESOURCE), domainXml(await guestCmdline('nopv', GUEST_ADDRESS)));
  await mkdir(IMAGES);
  for (const file of ['vmlinuz', 'initrd.gz'])
    await copyFile(join(PROJECT, 'cache/guest', file), join(IMAGES, file));
}
