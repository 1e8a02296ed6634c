// Tells a hung engine or QEMU from a slow one. Pure.
//
// A slow process waits for a CPU, for memory or for a disk, or it computes. One of its threads is then runnable or blocked in the
// kernel, or a disk request is pending. A hung process is stopped, or all its threads sleep. A process that hangs in a loop or in the
// kernel therefore counts as slow, and keeps the long limits of the monitor.
import { limits } from '../../common/limits.js';
import type { Thread } from '../../common/process-identity.js';
import type { EngineStatus } from '../../engine/messages.js';
import { SUSPICION_MS } from '../model/schedule.js';
import { disksHang } from './hanging-disks.js';

/** `engine`: the engine does not answer. `data-thread`: it answers, but its data thread is stalled, usually waiting for QEMU. */
export type Stall = 'engine' | 'data-thread';

type Status = Pick<
  EngineStatus,
  'role' | 'accel' | 'data_thread_idle_ms' | 'disks_busy' | 'disks_wait_ms' | 'disks_refuse'
>;

/**
 * Returns a stall that the guest's disks do not explain.
 * @param engine the last answer
 * @param unanswered_ms how long a later request has waited, if there is one
 */
export function stallOf(engine: Status, unanswered_ms: number | undefined): Stall | undefined {
  // An engine of release 0.8.0 does not report pending I/O. Xen's vCPUs and daemons are not among the engine's threads.
  if (engine.disks_busy === undefined || engine.accel === 'xen') return undefined;
  const isStalled = engine.data_thread_idle_ms >= limits.stall_ms;
  if (disksHang(engine) || engine.disks_refuse || (isStalled && engine.disks_busy)) return undefined;
  if (unanswered_ms !== undefined) return unanswered_ms >= SUSPICION_MS ? 'engine' : undefined;
  return isStalled ? 'data-thread' : undefined;
}

/** Whether the data thread could reach the limit of a stall long before the next regular check. */
export function isNearStall(engine: Status | undefined): boolean {
  const idle_ms = engine?.data_thread_idle_ms ?? 0;
  return idle_ms >= SUSPICION_MS && idle_ms < limits.stall_ms;
}

/** The states of proc(5) for a runnable thread, and for an uninterruptible wait. */
const RUNNABLE = 'R';
const BLOCKED = 'D';

/**
 * Whether one of the threads may still end the stall by itself. A vCPU that runs the guest cannot: it would have obeyed a request to
 * stop. A vCPU that works in the host's kernel, for example to reclaim memory, obeys later.
 * @param earlier the same threads at the previous check
 */
export function isAnyAtWork(threads: readonly Thread[], earlier: readonly Thread[]): boolean {
  const runsGuest = ({ id, name, user_ticks }: Thread): boolean =>
    /^CPU \d+\//.test(name) && earlier.some((one) => one.id === id && one.user_ticks < user_ticks);
  // A list that could not be read shows nothing.
  if (threads.length === 0) return true;
  return threads.some((one) => one.state === BLOCKED || (one.state === RUNNABLE && !runsGuest(one)));
}
