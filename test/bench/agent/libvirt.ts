// Runs the test guest under libvirt, so that the benchmark can measure ocf:heartbeat:VirtualDomain.
import type { Place } from '../../lab/place.js';
import { GUEST_INITRD, GUEST_KERNEL } from '../../lab/kemari/install.js';
import { LIBVIRT_URI, startLibvirtd, virsh } from '../../lab/libvirt.js';

const DOMAIN = 'plain1';
const DOMAIN_PATH = `/etc/libvirt/${DOMAIN}.xml`;

const DOMAIN_XML = `<domain type='qemu'>
  <name>${DOMAIN}</name>
  <memory unit='MiB'>256</memory>
  <vcpu>1</vcpu>
  <os>
    <type arch='x86_64' machine='pc-i440fx-7.2'>hvm</type>
    <kernel>${GUEST_KERNEL}</kernel>
    <initrd>${GUEST_INITRD}</initrd>
    <cmdline>console=ttyS0 quiet panic=-1</cmdline>
  </os>
  <features><acpi/></features>
  <devices>
    <console type='pty'/>
    <memballoon model='none'/>
  </devices>
</domain>
`;

/** The agent's OCF environment. Utilization updates are disabled because they add three processes per call. */
export const VIRTUAL_DOMAIN: readonly string[] = [
  ...['OCF_ROOT=/usr/lib/ocf', 'OCF_RA_VERSION_MAJOR=1', 'OCF_RA_VERSION_MINOR=1'],
  ...[
    `OCF_RESOURCE_INSTANCE=${DOMAIN}`,
    'OCF_RESOURCE_TYPE=VirtualDomain',
    'OCF_RESOURCE_PROVIDER=heartbeat',
  ],
  ...[`OCF_RESKEY_config=${DOMAIN_PATH}`, `OCF_RESKEY_hypervisor=${LIBVIRT_URI}`],
  ...['cpu', 'host_memory', 'hv_memory'].map((name) => `OCF_RESKEY_autoset_utilization_${name}=false`),
  ...['OCF_RESKEY_CRM_meta_timeout=20000', 'OCF_RESKEY_CRM_meta_interval=5000'],
];

/** Starts libvirtd and the guest; returns when libvirt says that it runs. */
export async function startLibvirtGuest(host: Place): Promise<void> {
  await startLibvirtd(host);
  await host.run(['tee', DOMAIN_PATH], { input: DOMAIN_XML });
  await virsh(host, 'create', DOMAIN_PATH);
  const state = await virsh(host, 'domstate', DOMAIN);
  if (state !== 'running') throw new Error(`libvirt's guest is ${state}, not running`);
}
