// The next step for each reason code.
import type { Cause, ReasonCode } from '../common/reason-code.js';

const REMEDIES: Readonly<Record<ReasonCode, (node: string, resource: string) => string>> = {
  'no-space': (node) => `free space on ${node}; the engine retries automatically`,
  // Either node may have the wrong disk.
  'foreign-disk': (node, resource) =>
    `check the disk paths on both nodes; if they are right, run on ${node}: kemari invalidate ${resource}`,
  'newer-disk': (node, resource) =>
    `to return to the copy on ${node}, follow "Restore a host from a snapshot" in docs/operations.md; to keep the running guest instead, save what you need from that copy, and run on ${node}: kemari invalidate ${resource}`,
  'storage-differs': () =>
    'mount the same storage on both nodes, or follow "Local disks without disk_mode" in docs/troubleshooting.md',
  // The command replaces all capabilities of the user.
  'ceph-blocklist': () =>
    "run ceph auth caps for that user, with mon 'profile rbd' and all its other capabilities from ceph auth get; Kemari retries automatically",
  'peer-unreachable': (node) =>
    `check the sync link, and open that TCP port in the firewall of ${node}; the engine retries automatically`,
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
  'move-waits': (node, resource) =>
    `keep ${node} running until the guest has moved; to take the move back, run pcs node unstandby ${node}, or after a ban: pcs resource clear ${resource}-clone`,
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
  'hyperv-clock': (node, resource) =>
    `shut the guest down with pcs resource disable ${resource} --wait; upgrade Kemari on ${node}; then run: pcs resource enable ${resource}`,
  'need-missing': (node) => `repair this on ${node}`,
  'bitmap-lost': (node, resource) =>
    `while the guest is protected, run on ${node}: pcs resource ban ${resource}-clone ${node} && crm_resource --wait && kemari invalidate ${resource} && pcs resource clear ${resource}-clone ${node}`,
  'peer-unreported': (node) =>
    `start ${node}, or read its log if it is online; if it is lost, follow "Remove or replace a node" in docs/changes.md`,
};

/** Returns undefined without a cause. Pure. */
export function remedyFor(cause: Cause | undefined, reporter: string, resource: string): string | undefined {
  return cause && REMEDIES[cause.code](cause.node ?? reporter, resource);
}
