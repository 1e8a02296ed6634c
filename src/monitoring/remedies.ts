// The next step for each reason code.
import type { Cause, ReasonCode } from '../common/reason-code.js';

const REMEDIES: Readonly<Record<ReasonCode, (node: string, resource: string) => string>> = {
  'no-space': (node) => `free space on ${node}; the engine retries automatically`,
  // Either node may have the wrong disk.
  'foreign-disk': (node, resource) =>
    `check the disk paths on both nodes; if they are right, run on ${node}: kemari invalidate ${resource}`,
  'storage-differs': () =>
    'mount the same storage on both nodes, or follow "Local disks without disk_mode" in docs/troubleshooting.md',
  'slow-link': () => 'check the speed, load and packet loss of the sync link (see docs/sizing.md)',
  'guest-unreachable': (node) =>
    `repair this on ${node}; the guest moves by itself if another node can take over and has this network`,
  'network-missing': (node) => `repair this on ${node}`,
  'network-recovering': (_, resource) => `kemari status ${resource} --wait`,
};

/** Returns undefined without a cause. Pure. */
export function remedyFor(cause: Cause | undefined, reporter: string, resource: string): string | undefined {
  return cause && REMEDIES[cause.code](cause.node ?? reporter, resource);
}
