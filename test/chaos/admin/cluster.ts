// The cluster of `npm run chaos -- --admin`, which resembles a production cluster.
import { domainPath } from '../../lab/kemari/domain.js';
import { SYNC_KEY } from '../../lab/kemari/install.js';
import type { Lab } from '../../lab/lab.js';
import type { LabOptions } from '../../lab/settings.js';
import { installRemoteShell } from '../../scenarios/operations/remote-shell.js';
import type { ProtectedGuest } from '../../scenarios/protected-guest.js';
import { createGuest, type GuestOptions } from '../guest.js';
import { STORAGE, colocate } from './action.js';

/** The timeouts are shorter than Corosync's defaults to keep the steps short. Nodes fail only while there are two. */
export const ADMIN_CLUSTER: LabOptions = {
  links: 2,
  qdevice: true,
  fence_duration_s: 5,
  spare_nodes: 1,
  qdevice_timeout_ms: 3000,
  token_coefficient_ms: 0,
  consensus_ms: 300,
};

/** Alternative values for the parameters that name a file or a host. */
export const OTHER_CONFIG = '/etc/kemari/other.xml';
export const OTHER_KEY = '/etc/kemari/other.key';
export const SUFFIX = '-sync';

/** The guest still has its installation medium, and does not boot from it. */
const CD_IMAGE = '/var/lib/install.iso';
const CD_ROM = `<disk type='file' device='cdrom'><source file='${CD_IMAGE}'/><target dev='hdc' bus='ide'/></disk>`;

/**
 * The pcs arguments that declare the storage, and that tie the VM's clone to it. The storage's monitor outlasts a stall,
 * because a restart of the storage on both nodes ends the guest.
 */
export const CREATE_STORAGE = `resource create ${STORAGE} ocf:pacemaker:Dummy op_sleep=1 op monitor interval=10s timeout=120s clone`;
export const storageConstraints = (clone: string): string[] => [
  `constraint order ${STORAGE}-clone then ${clone}`,
  colocate(clone),
];

/** Creates the storage clone and the VM, and returns when the guest is protected. */
export async function createResources(guest: ProtectedGuest, options: GuestOptions): Promise<void> {
  const { lab, resource } = guest;
  const pcs = (line: string) => lab.node('n1').run(['pcs', ...line.split(' ')]);
  const everywhere = (command: readonly string[], input = '') =>
    Promise.all(lab.machines.map((node) => lab.node(node).run(command, { input })));
  await pcs(CREATE_STORAGE);
  await everywhere(['truncate', '-s', '1M', CD_IMAGE]);
  await installRemoteShell(guest);
  const edit = (xml: string) =>
    xml.replace('</disk>', `$&${CD_ROM}`).replace('</cmdline>', ' kemari.shell=1$&');
  await createGuest(guest, { ...options, edit });
  for (const line of storageConstraints(`${resource}-clone`)) await pcs(line);

  await everywhere(['cp', domainPath(resource), OTHER_CONFIG]);
  const keygen = 'mv "$0" "$0.old" && kemari keygen >&2 && cat "$0" && mv "$0.old" "$0"';
  const key = await lab.node(lab.machines.at(-1) ?? '').run(['sh', '-c', keygen, SYNC_KEY]);
  await everywhere(['sh', '-c', 'umask 077 && cat >"$0"', OTHER_KEY], key);
  await writeHostNames(lab);
}

/** Updates the names for migration_network_suffix in /etc/hosts on every host. */
export async function writeHostNames(lab: Lab): Promise<void> {
  const input = lab.machines
    .map((node) => `${lab.inventory.address(node, 'sync')} ${node}${SUFFIX}\n`)
    .join('');
  const update = `grep -v -e '${SUFFIX}$' /etc/hosts >/etc/hosts.new && cat >>/etc/hosts.new && mv /etc/hosts.new /etc/hosts`;
  await Promise.all(lab.machines.map((node) => lab.node(node).run(['sh', '-c', update], { input })));
}
