// The memory that a guest outside the cluster needs. Pure.

/** What the running VMs keep for their buffers. */
export const RESERVE_MIB = 1024;
/** An instance needs this much beyond the guest's RAM, and a share of that RAM for caches and page tables. */
const PROCESS_MIB = 256;
const OVERHEAD_SHARE = 1 / 16;

export function instanceMib(memory_mib: number): number {
  return memory_mib * (1 + OVERHEAD_SHARE) + PROCESS_MIB;
}
