// The next step for each reason code.
import type { Cause, ReasonCode } from '../common/reason-code.js';
import type { ClusterStatus } from '../pacemaker/cluster-status.js';

/** The VM that a remedy is for. */
export interface Subject {
  readonly resource: string;
  /** The cluster status, or why it is not available. */
  readonly cluster: ClusterStatus | string;
}

const REMEDIES: Readonly<Record<ReasonCode, (node: string, resource: string, clone: string) => string>> = {
  'no-space': (node) => `free space on ${node}; the engine retries automatically`,
  // Either node may have the wrong disk.
  'foreign-disk': (node, resource) =>
    `check the disk paths on both nodes; if they are right, run on ${node}: kemari invalidate ${resource}`,
  'newer-disk': (node, resource) =>
    `to return to the copy on ${node}, follow "Restore a host from a snapshot" in docs/operations.md; or, to keep the running guest, save what you need from that copy, and run on ${node}: kemari invalidate ${resource}`,
  'storage-differs': () =>
    'mount the same storage on both nodes, or follow "Local disks without disk_mode" in docs/troubleshooting.md',
  // The command replaces all capabilities of the user.
  'ceph-blocklist': () =>
    "run ceph auth caps for that user, with mon 'profile rbd' and all its other capabilities from ceph auth get; Kemari retries automatically",
  'peer-unreachable': (node) =>
    `check the sync link, and open that TCP port in the firewall of ${node}; the engine retries automatically`,
  'no-route': (node) =>
    `bring up the sync interface on the primary, and check its route to ${node}; the engine retries automatically`,
  'link-lost': () => 'check that both nodes and the sync link are up; the engine reconnects automatically',
  'primary-silent': (node, resource) =>
    `kemari status ${resource} --wait; if this lasts, run on ${node}: kemari status ${resource}`,
  'wrong-peer': (node) =>
    `correct the sync address or the sync port of ${node}: see "Sync addresses" in docs/networking.md`,
  'sync-key': (node) =>
    `give the primary and ${node} the same sync key file, with the owner root and the mode 600; the engine retries automatically`,
  'transport-differs': (node, resource) =>
    `run kemari status ${resource} on the primary and on ${node}, and correct the parameter that it shows as rejected`,
  // `node` is the secondary, but either node may have the older release. Release 0.8.0 replicates with both.
  'release-differs': (node, resource) =>
    `if a node runs a release before 0.8.0, install 0.8.0 on ${node} and upgrade the old node to 0.8.0 first, or disable ${resource} during the upgrade; otherwise install the primary's release of Kemari on ${node}: see docs/upgrading.md`,
  'cpu-differs': (node, resource) =>
    `undo the change of the CPU, the microcode or the kernel on ${node}; or name a CPU model that both nodes have in the domain XML on every node, and reboot the guest with: pcs resource disable ${resource} --wait && pcs resource enable ${resource}`,
  'medium-differs': (_, resource) =>
    `empty that drive: run on the primary: kemari media ${resource} DRIVE --eject; then insert an image that is the same on all nodes, if the guest needs one`,
  'machine-differs': (node, _, clone) =>
    `make that item on ${node} the same as on the primary, then run: pcs resource ban ${clone} ${node} --wait && pcs resource clear ${clone} ${node}`,
  'peer-keeps-state': (node, resource) => `if this lasts, run on ${node}: kemari status ${resource}`,
  'peer-memory': (node) => `free memory on ${node}, or lower epoch_mib; the engine retries automatically`,
  'restore-failed': (node, resource) =>
    `read QEMU's error in /var/log/kemari/${resource}.engine.log on ${node}; if the QEMU versions differ, install the primary's version of QEMU on ${node}; if they are equal, correct the cause in that log, or report it as a bug and keep the guest on the primary; the engine retries automatically`,
  'sync-too-slow': () =>
    "reduce the guest's writes, or use a faster sync link (see docs/sizing.md); the engine retries automatically",
  'resync-limited': (_, resource) =>
    `to remove the limit, run: pcs resource update ${resource} resync_rate=0`,
  'disk-failing': (node) =>
    `check that disk, its storage and the kernel log on ${node}; the engine retries automatically; to replace a replicated disk that is corrupt or broken, follow "Move or replace a replicated disk" in docs/storage.md`,
  'health-check': (node, resource) => `check the guest; run on ${node}: kemari console ${resource}`,
  'agent-silent': (node, resource) =>
    `start qemu-guest-agent in the guest; if the guest hangs, run on ${node}: kemari reset ${resource}`,
  // Only the supervisor knows the path of the guest agent's socket.
  'file-systems-frozen': (node) =>
    `unless a backup still needs the freeze, run the command from the reason on ${node}`,
  'device-ejected': (_node, _resource, clone) =>
    `move the guest: pcs resource move ${clone} --promoted; then scan for hardware in the guest (Linux: echo 1 >/sys/bus/pci/rescan), or reboot it`,
  'slow-link': () => 'check the speed, load and packet loss of the sync link (see docs/sizing.md)',
  'guest-unreachable': (node) =>
    `repair this on ${node}; the guest moves by itself if another node can take over and has this network`,
  'network-missing': (node) => `repair this on ${node}`,
  'network-recovering': (_, resource) => `kemari status ${resource} --wait`,
  'failover-journal': (node) =>
    `keep ${node} running; if the fencing has failed, repair it: see "The failover journal" in docs/witness.md`,
  'peer-avoided': (node, resource) =>
    `repair ${node} or its sync link; to protect the guest at once, run: pcs resource update ${resource} max_delay=0`,
  'protection-off': (_, resource) =>
    `to protect or move the guest, run: pcs resource update ${resource} protect=true`,
  'move-waits': (node, _, clone) =>
    `keep ${node} running until the guest has moved; to take the move back, run pcs node unstandby ${node}, or after a ban: pcs resource clear ${clone}`,
  'link-loss': (node) =>
    `check the cables, the switch ports and the error counters of the sync link to ${node}`,
  'link-bandwidth': (node) => `check the speed and the other traffic of the sync link to ${node}`,
  'secondary-cpu': (node) => `check the load, the swapping and the CPU limits on ${node}`,
  'secondary-disk': (node) => `check the health and the other load of the disks on ${node}`,
  'directory-unwritable': (node) => `free space on ${node}, or repair that file system`,
  'image-lost': (node, resource) =>
    `do not stop the guest; it moves by itself if another node has a good copy; otherwise run on ${node}: kemari backup ${resource} DIRECTORY`,
  'ram-mismatch': (node, resource) =>
    `before any move, run kemari verify ${resource} --memory on the primary; on both nodes, check the kernel log for memory errors and run kemari selftest; then run on ${node}: kemari verify ${resource} --clear`,
  'replica-unreadable': (node, resource) =>
    `check the disks and the kernel log on ${node}; once the guest is protected, run kemari verify ${resource} on the primary; if it passes, run on ${node}: kemari verify ${resource} --clear`,
  'hyperv-clock': (node, resource) =>
    `shut the guest down with pcs resource disable ${resource} --wait; upgrade Kemari on ${node}; then run: pcs resource enable ${resource}`,
  'need-missing': (node) => `repair this on ${node}`,
  'bitmap-lost': (node, resource, clone) =>
    `while the guest is protected, run on ${node}: pcs resource ban ${clone} ${node} && crm_resource --wait && kemari invalidate ${resource} && pcs resource clear ${clone} ${node}`,
  'peer-unreported': (node) =>
    `start ${node}, or read its log if it is online; if it is lost, follow "Remove or replace a node" in docs/changes.md`,
};

/** A problem without a known code gets no guess, but the logs that explain it. Pure. */
export function remedyFor(
  cause: Cause | undefined,
  reporter: string,
  { resource, cluster }: Subject,
): string {
  const vm = typeof cluster === 'string' ? undefined : cluster.vms.find(({ id }) => id === resource);
  if (cause) return REMEDIES[cause.code](cause.node ?? reporter, resource, vm?.clone ?? `${resource}-clone`);
  return `read the logs on ${reporter}: /var/log/kemari/${resource}.log and /var/log/kemari/${resource}.engine.log`;
}
