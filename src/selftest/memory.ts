// The memory that `kemari selftest --pause` needs. Swap does not count, because the kernel would swap out running guests. Pure.
import { AgentError } from '../common/error.js';
import { RESERVE_MIB, instanceMib } from '../host/memory-needs.js';

/** @throws AgentError missing-requirement unless the host can hold a primary and a secondary of this size */
export function requireMemory(memory_mib: number, available_mib: number): void {
  const needed_mib = Math.ceil(2 * instanceMib(memory_mib) + RESERVE_MIB);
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
