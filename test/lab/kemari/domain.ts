// A VM's libvirt domain XML, the same on every node.
import { guestAddress, guestEthernetAddress } from '../networks.js';
import type { Lab } from '../lab.js';
import { GUEST_INITRD, GUEST_KERNEL } from './install.js';

export interface DomainOptions {
  /** The VM number, starting at 1. */
  readonly number?: number;
  /** Pages that the guest's service writes each second. */
  readonly dirty_pages_per_second?: number;
  readonly memory_mib?: number;
  readonly kernel?: string;
  readonly disk?: DiskOptions;
}

export interface DiskOptions {
  /** An image path, or the port of an NBD server on each host. */
  readonly source: string | number;
  readonly format?: 'raw' | 'qcow2';
  /** If true, the disk is a Debian root file system with databases. Otherwise the write verifier uses it raw. */
  readonly has_system?: boolean;
}

export function domainPath(resource: string): string {
  return `/etc/kemari/${resource}.xml`;
}

function diskXml({ source, format = 'raw' }: DiskOptions): string {
  const [type, place] =
    typeof source === 'string'
      ? ['file', `<source file='${source}'/>`]
      : ['network', `<source protocol='nbd' name=''><host name='127.0.0.1' port='${source}'/></source>`];
  return `
    <disk type='${type}' device='disk'>
      <driver name='qemu' type='${format}'/>
      ${place}
      <target dev='vda' bus='virtio'/>
    </disk>`;
}

/**
 * Returns the elements of `<os>` that boot VM `number`. Linux implies `no_timer_check` under KVM. Under
 * TCG, a busy host can make that check fail.
 */
export function directBootXml(number: number, parameters: string, kernel = GUEST_KERNEL): string {
  return `<kernel>${kernel}</kernel>
    <initrd>${GUEST_INITRD}</initrd>
    <cmdline>console=ttyS0 quiet panic=-1 no_timer_check kemari.ip=${guestAddress(number)}/24 ${parameters}</cmdline>`;
}

/** Returns the test guest's domain XML in the format of virsh dumpxml. */
export function domainXml(options: DomainOptions = {}): string {
  const { number = 1, dirty_pages_per_second = 0, memory_mib = 256, kernel, disk } = options;
  const parameters = `kemari.dirty=${dirty_pages_per_second}${disk?.has_system ? ' kemari.root=/dev/vda' : ''}`;
  return `<domain type='kvm'>
  <name>vm${number}</name>
  <uuid>6f1c1d2e-3a4b-4c5d-8e6f-7a8b9c0d1e${(0x2e + number).toString(16)}</uuid>
  <memory unit='MiB'>${memory_mib}</memory>
  <vcpu placement='static'>1</vcpu>
  <os>
    <type arch='x86_64' machine='pc-i440fx-7.2'>hvm</type>
    ${directBootXml(number, parameters, kernel)}
  </os>
  <features>
    <acpi/>
  </features>
  <devices>${disk ? diskXml(disk) : ''}
    <interface type='bridge'>
      <mac address='${guestEthernetAddress(number)}'/>
      <source bridge='br0'/>
      <model type='virtio'/>
    </interface>
    <console type='pty'/>
    <memballoon model='none'/>
  </devices>
</domain>
`;
}

/** Writes the domain XML to all nodes. */
export async function writeDomain(lab: Lab, resource: string, xml: string): Promise<void> {
  for (const node of lab.machines) {
    await lab.node(node).run(['mkdir', '-p', '/etc/kemari']);
    await lab.node(node).run(['tee', domainPath(resource)], { input: xml });
  }
}
