import { existsSync } from 'node:fs';
import { distribution, type Exists } from './distribution.js';

const INSTALLERS = { debian: 'apt-get install', rhel: 'dnf install', suse: 'zypper install' } as const;

/** The packages that Kemari needs. */
const PACKAGES = {
  qemu: { debian: 'qemu-system-x86', rhel: 'qemu-kvm-core', suse: 'qemu-x86' },
  storage_daemon: { debian: 'qemu-utils', rhel: 'qemu-img', suse: 'qemu-img' },
  nftables: { debian: 'nftables', rhel: 'nftables', suse: 'nftables' },
  openvswitch: { debian: 'openvswitch-switch', rhel: 'openvswitch', suse: 'openvswitch' },
  bios: { debian: 'seabios', rhel: 'seabios-bin', suse: 'qemu-seabios' },
  video_bios: { debian: 'seabios', rhel: 'seavgabios-bin', suse: 'qemu-vgabios' },
  swtpm: { debian: 'swtpm', rhel: 'swtpm', suse: 'swtpm' },
} as const;

/** The command that installs a requirement on this host. */
export function installCommand(what: keyof typeof PACKAGES, exists: Exists = existsSync): string {
  const family = distribution(exists);
  const name = PACKAGES[what][family];
  // Debian's QEMU packages conflict with Proxmox VE's, so apt would remove Proxmox VE.
  const isProxmoxQemu = name.startsWith('qemu-') && exists('/etc/pve');
  return `${INSTALLERS[family]} ${isProxmoxQemu ? 'pve-qemu-kvm' : name}`;
}
