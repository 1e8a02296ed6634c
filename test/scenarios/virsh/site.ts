// Two cluster nodes with two VMs, and a workstation outside the cluster that reaches both over SSH.
import { domainXml, writeDomain } from '../../lab/kemari/domain.js';
import { ask } from '../../lab/kemari/guest-shell.js';
import { GUEST_INITRD, GUEST_KERNEL } from '../../lab/kemari/install.js';
import { createCommand } from '../../lab/kemari/resource.js';
import type { Lab } from '../../lab/lab.js';
import type { Place } from '../../lab/place.js';
import { waitFor } from '../../lab/wait-for.js';
import { ProtectedGuest } from '../protected-guest.js';

export const WAIT = { timeout_ms: 120_000, interval_ms: 500 };
export const WORKSTATION = 'n3';
export const DISK = '/srv/vm1.img';
export const PASSWORD = 'hunter22';
export const SCRIPTS = '/run/project/test/scenarios/virsh';
const SHELL_PORT = 7001;
const KEY = '/srv/id_ed25519';

/** The URI in docs/virsh.md. */
export const sshUri = (node: string) =>
  `qemu+ssh://root@${node}/system?netcat=/usr/lib/kemari/libvirt-server`;

const display = (attributes = '') =>
  `<video><model type='vga'/></video><graphics type='vnc' autoport='yes' ${attributes}/>`;

const FIRST_XML = domainXml({ disk: { source: DISK } })
  .replace(
    '</cmdline>',
    ' rdinit=/init-with-agent kemari.shell=1 kemari.modules=virtio_console,ata_piix,sr_mod</cmdline>',
  )
  .replace(
    '</devices>',
    `<disk type='file' device='cdrom'><target dev='hdc' bus='ide'/><readonly/></disk>
    <channel type='unix'><target type='virtio' name='org.qemu.guest_agent.0'/></channel>${display()}</devices>`,
  );

/** The domain `web` of the resource vm2. */
const SECOND_XML = domainXml({ number: 2 })
  .replace('<name>vm2</name>', '<name>web</name>')
  .replace('</devices>', `${display(`passwd='${PASSWORD}'`)}</devices>`);

/** Starts a command that runs until it exits or its host loses power. @returns a function that reads its output */
export async function background(host: Place, name: string, command: readonly string[]) {
  const log = `/tmp/${name}.log`;
  await host.run(['sh', '-c', 'setsid --fork "$@" </dev/null >"$0" 2>&1', log, ...command]);
  return () => host.run(['cat', log]);
}

/** Waits until the text from `read` matches, and returns it. The error has the last text. */
export function waitForText(read: () => Promise<string>, pattern: RegExp): Promise<string> {
  const probe = async () => {
    const text = await read();
    if (pattern.test(text)) return text;
    throw new Error(text.slice(-4000));
  };
  return waitFor(String(pattern), probe, WAIT);
}

export const inGuest = (lab: Lab, line: string) =>
  waitFor('the guest', () => ask(lab, SHELL_PORT, line), WAIT);

async function prepareHost(host: Place): Promise<void> {
  // The hosts share /root with the machine that runs the test.
  await host.run(['mount', '-t', 'tmpfs', '-o', 'mode=700', 'tmpfs', '/root']);
  await host.run(['install', '-D', '-m', '600', KEY, '/root/.ssh/id_ed25519']);
  await host.run(['cp', `${KEY}.pub`, '/root/.ssh/authorized_keys']);
  await host.run(['tee', '/root/.ssh/config'], {
    input: 'StrictHostKeyChecking accept-new\nLogLevel ERROR\n',
  });
  await host.run(['mkdir', '-p', '/run/sshd']);
  await host.run(['/usr/sbin/sshd', '-f', '/dev/null', '-h', KEY, '-o', 'PasswordAuthentication=no']);
  // The small guest's kernel has no drivers for the keyboard and the display.
  await host.run(['cp', '/run/project/cache/guest-pc/vmlinuz', GUEST_KERNEL]);
  await host.run(['cp', '/run/project/cache/guest-pc/initrd.gz', GUEST_INITRD]);
  const agent = '/run/project/cache/guest-agent/initrd.gz';
  // The kernel reads a further archive only at a multiple of four bytes.
  await host.run(['sh', '-c', 'truncate -s %4 "$0" && cat "$1" >>"$0"', GUEST_INITRD, agent]);
}

export async function buildSite(debian: string | undefined): Promise<[ProtectedGuest, ProtectedGuest]> {
  const first = await ProtectedGuest.hosts({ spare_nodes: 1, debian });
  const { lab } = first;
  const node = lab.node('n1');
  try {
    await node.run(['ssh-keygen', '-q', '-t', 'ed25519', '-N', '', '-f', KEY]);
    await Promise.all(lab.machines.map((name) => prepareHost(lab.node(name))));
    await node.run(['truncate', '-s', '64M', DISK]);
    await writeDomain(lab, 'vm1', FIRST_XML);
    await writeDomain(lab, 'vm2', SECOND_XML);
    await node.run(createCommand('vm1', { disk_mode: 'shared' }));
    await node.run(createCommand('vm2'));
    for (const name of lab.nodes) await lab.node(name).run(['kemari', 'setup-virsh']);
  } catch (error) {
    await lab.down();
    throw error;
  }
  return [first, new ProtectedGuest(lab, 2)];
}
