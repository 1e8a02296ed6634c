// The memory that `kemari selftest --pause` needs. Swap does not count, because the kernel would swap out running guests. Pure.
import { AgentError } from '../common/error.js';

/** What the running VMs keep for their buffers. The measurement stops if less remains. */
const RESERVE_MIB = 1024;
/** Each of the two instances needs this much beyond the guest's RAM, and a share of that RAM for caches and page tables. */
const PROCESS_MIB = 256;
const OVERHEAD_SHARE = 1 / 16;

/** @throws AgentError missing-requirement unless the host can hold a primary and a secondary of this size */
export function requireMemory(memory_mib: number, available_mib: number): void {
  const needed_mib = Math.ceil(2 * (memory_mib * (1 + OVERHEAD_SHARE) + PROCESS_MIB) + RESERVE_MIB);
  if (available_mib >= needed_mib) return;
  throw new AgentError(
    'missing-requirement',
    `--pause needs ${needed_mib} MiB of memory for a guest of ${memory_mib} MiB and its replica, but ${available_mib} MiB are available: run it on a node in standby, or lower <memory> in a copy of the domain XML`,
  );
}

/** @throws AgentError missing-requirement if another process has taken the memory since {@link requireMemory} */
export function requireReserve(available_mib: number): void {
  if (available_mib >= RESERVE_MIB) return;
  throw new AgentError(
    'missing-requirement',
    `stopped the measurement, because only ${available_mib} MiB of memory remain: run it on a node in standby`,
  );
}
