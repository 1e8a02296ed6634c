export type Distribution = 'debian' | 'rhel' | 'suse';

export type Exists = (path: string) => boolean;

/** The family whose package names and paths this host uses. Ubuntu and Proxmox VE belong to Debian's. */
export function distribution(exists: Exists): Distribution {
  if (exists('/etc/redhat-release')) return 'rhel';
  return exists('/usr/bin/zypper') ? 'suse' : 'debian';
}
