import { existsSync } from 'node:fs';

/** The packages that Kemari needs, by their names on Debian and on RHEL. */
const PACKAGES = {
  qemu: ['qemu-system-x86', 'qemu-kvm-core'],
  storage_daemon: ['qemu-utils', 'qemu-img'],
  nftables: ['nftables', 'nftables'],
  openvswitch: ['openvswitch-switch', 'openvswitch'],
  video_bios: ['seabios', 'seavgabios-bin'],
  swtpm: ['swtpm', 'swtpm'],
} as const;

/** The command that installs a requirement on this host. */
export function installCommand(
  what: keyof typeof PACKAGES,
  exists: (path: string) => boolean = existsSync,
): string {
  const [debian, rhel] = PACKAGES[what];
  return exists('/etc/redhat-release') ? `dnf install ${rhel}` : `apt-get install ${debian}`;
}
