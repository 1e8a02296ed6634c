// Decides which of two VMs owns a disk that both name. Pure.
import { USED_BEFORE_CLAIMS, type ClaimedDisk } from './claim.js';
import { collide, type KeyedDisk } from './disk-keys.js';

export interface Claimant {
  /** The position of the resource in the CIB. The cluster tools append a new resource. */
  readonly position: number;
  /** The disks of its next boot. */
  readonly configured: readonly KeyedDisk[];
  /** The disks of a guest that boots, runs or can resume on any node. */
  readonly held: readonly KeyedDisk[];
  /** The disks in the claims of all nodes. */
  readonly claimed: readonly ClaimedDisk[];
  /** Some node reports a generation. */
  readonly has_run: boolean;
}

/** Returns a disk of `own` that belongs to `other`. A live guest wins, then the last user, then the older resource. */
export function diskOwnedBy(other: Claimant, own: Claimant): KeyedDisk | undefined {
  return own.configured.find((disk) => {
    if (other.held.some((theirs) => collide(disk, theirs))) return true;
    return other.configured.some((theirs) => {
      const lead = lastUse(other, theirs) - lastUse(own, disk);
      return collide(disk, theirs) && (lead > 0 || (lead === 0 && other.position < own.position));
    });
  });
}

const NEVER = -1;

/** Compares names, because device and inode numbers may have been reassigned since. */
function lastUse({ claimed, has_run }: Claimant, { name }: KeyedDisk): number {
  if (claimed.length === 0) return has_run ? USED_BEFORE_CLAIMS : NEVER;
  return Math.max(NEVER, ...claimed.flatMap((disk) => (disk.name === name ? (disk.used_ms ?? []) : [])));
}
