// Runs libvirtd on a test host. The daemon and its guests stop when the host is powered off.
import { randomUUID } from 'node:crypto';
import type { Place } from './place.js';
import { waitFor } from './wait-for.js';

const START_TIMEOUT_MS = 60_000;

export const LIBVIRT_URI = 'qemu:///system';

/** Disables the features that need the real machine's users, cgroups or daemons. */
const QEMU_CONF = `user = "root"
group = "root"
swtpm_user = "root"
swtpm_group = "root"
dynamic_ownership = 0
remember_owner = 0
security_driver = "none"
cgroup_controllers = [ ]
namespaces = [ ]
seccomp_sandbox = 0
stdio_handler = "file"
`;
const LIBVIRTD_CONF = `auth_unix_rw = "none"
unix_sock_rw_perms = "0700"
log_outputs = "2:file:/var/log/libvirtd.log"
`;

/** Accepts migrations on the isolated test networks. libvirt refuses to migrate between hosts with the same UUID. */
const listenConf = (): string => `listen_tls = 0
listen_tcp = 1
auth_tcp = "none"
host_uuid = "${randomUUID()}"
`;

/** Runs a virsh command and returns its output. */
export async function virsh(host: Place, ...command: string[]): Promise<string> {
  return (await host.run(['virsh', `--connect=${LIBVIRT_URI}`, '--quiet', ...command])).trim();
}

/** Starts libvirtd and waits until it accepts connections. */
export async function startLibvirtd(host: Place, { listen = false } = {}): Promise<void> {
  await host.run(['tee', '/etc/libvirt/qemu.conf'], { input: QEMU_CONF });
  await host.run(['tee', '/etc/libvirt/libvirtd.conf'], {
    input: LIBVIRTD_CONF + (listen ? listenConf() : ''),
  });
  // libvirtd always looks up this user. The tests do not install libvirt-daemon-system, which creates it.
  if ((await host.exec(['id', 'libvirt-qemu'])).exit_code !== 0)
    await host.run(['useradd', '--system', '--user-group', '--no-create-home', 'libvirt-qemu']);
  await host.start(['libvirtd', ...(listen ? ['--listen'] : [])]);
  await waitFor('libvirtd to accept connections', () => virsh(host, 'list'), {
    timeout_ms: START_TIMEOUT_MS,
  });
}
