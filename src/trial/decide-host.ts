// Decides whether this host can run a trial VM without harm to its other VMs. Pure.
import { formatBytes } from '../common/format-bytes.js';
import { RESERVE_MIB, instanceMib } from '../host/memory-needs.js';

/** The file system may also hold the state of the cluster and of its VMs. */
const RESERVE_BYTES = 1 << 30;

export interface StorageEvidence {
  /** The directory for the trial VM's disks. Like the other paths, it has no symbolic links. */
  readonly storage: string;
  readonly backup: string;
  /** The directories of the cluster's Filesystem resources. */
  readonly cluster_mounts: readonly string[];
  /** Undefined if `storage` is missing. */
  readonly free_bytes: number | undefined;
  /** The sum of the disks' sizes. The guest can fill its sparse images. */
  readonly disk_bytes: number;
}

function isWithin(path: string, directory: string): boolean {
  return `${path}/`.startsWith(`${directory}/`);
}

export function whyStorageIsUnfit(evidence: StorageEvidence): string | undefined {
  const { storage, backup, cluster_mounts, free_bytes, disk_bytes } = evidence;
  const remedy = 'choose another directory with --storage';
  if (free_bytes === undefined) return `${storage} does not exist or does not answer: ${remedy}`;
  if (isWithin(storage, backup)) return `${storage} is part of the backup: ${remedy}`;
  // Pacemaker fences a node that fails to unmount it.
  const mount = cluster_mounts.find((point) => isWithin(storage, point));
  if (mount !== undefined) return `a trial VM would keep the cluster from unmounting ${mount}: ${remedy}`;
  const needed = disk_bytes + RESERVE_BYTES;
  if (free_bytes >= needed) return undefined;
  return `the trial VM needs ${formatBytes(needed)} in ${storage}, but ${formatBytes(free_bytes)} are free: ${remedy}`;
}

export function whyMemoryIsShort(memory_mib: number, available_mib: number | undefined): string | undefined {
  const needed_mib = Math.ceil(instanceMib(memory_mib) + RESERVE_MIB);
  if (available_mib === undefined || available_mib >= needed_mib) return undefined;
  return `the trial VM needs ${needed_mib} MiB of memory, but ${available_mib} MiB are available: run the command on another host`;
}
