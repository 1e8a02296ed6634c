import { readFileSync, readdirSync } from 'node:fs';
import { constants } from 'node:os';
import { setTimeout as sleep } from 'node:timers/promises';
import { monotonic } from './clock.js';
import { systemCodeOf } from './error.js';
import { limits } from './limits.js';

/** Identifies a process. The start time guards against PID reuse. */
export interface ProcessIdentity {
  readonly pid: number;
  /** Clock ticks since boot: field 22 of /proc/PID/stat, proc(5). */
  readonly start_time: number;
}

export interface Thread {
  readonly id: number;
  readonly name: string;
  /** Field 3 of /proc/PID/stat, such as `R`. */
  readonly state: string;
  /** The CPU time so far in user mode or in a guest. */
  readonly user_ticks: number;
}

interface Stat {
  readonly text: string;
  /** The fields from the third on. */
  readonly fields: readonly string[];
  readonly state: string;
  readonly flags: number;
  readonly start_time: number;
  readonly threads: number;
}

function readStat(pid: number | string): Stat | undefined {
  let text: string;
  try {
    text = readFileSync(`/proc/${pid}/stat`, 'latin1');
  } catch {
    return undefined;
  }
  // The command name in field 2 may hold spaces and brackets: count from its last bracket.
  const fields = text.slice(text.lastIndexOf(')') + 2).split(' ');
  const [state = ''] = fields;
  return {
    text,
    fields,
    state,
    flags: Number(fields[6]),
    start_time: Number(fields[19]),
    threads: Number(fields[17]),
  };
}

/** @returns undefined when no such process exists (a zombie has ended and does not count). */
export function identify(pid: number): ProcessIdentity | undefined {
  const stat = readStat(pid);
  return stat && !hasEnded(stat) ? { pid, start_time: stat.start_time } : undefined;
}

/**
 * A process appears as a zombie once its main thread exits, while other threads may still hold files, locks and memory.
 * num_threads (proc(5)) drops to one when they have all exited.
 */
function hasEnded(stat: Stat): boolean {
  return (stat.state === 'Z' && stat.threads <= 1) || stat.state === 'X';
}

/** PF_EXITING in include/linux/sched.h: the thread has left user space and is releasing its resources. */
const EXITING = 0x4;

/** Empty if the process has ended. */
export function threadsOf({ pid }: ProcessIdentity): (Thread & Stat)[] {
  try {
    return readdirSync(`/proc/${pid}/task`).flatMap((id) => {
      const stat = readStat(`${pid}/task/${id}`);
      if (!stat) return [];
      const { text, fields } = stat;
      const name = text.slice(text.indexOf('(') + 1, text.lastIndexOf(')'));
      return [{ ...stat, id: Number(id), name, user_ticks: Number(fields[11]) }];
    });
  } catch {
    return [];
  }
}

/** Whether all threads are exiting. */
function isExiting(identity: ProcessIdentity): boolean {
  return threadsOf(identity).every(({ flags }) => (flags & EXITING) !== 0);
}

export function isAlive(identity: ProcessIdentity): boolean {
  const stat = readStat(identity.pid);
  return stat?.start_time === identity.start_time && !hasEnded(stat);
}

/** Whether the process can still execute code or issue I/O. An exiting process cannot. */
export function isRunning(identity: ProcessIdentity): boolean {
  return isAlive(identity) && !isExiting(identity);
}

/** Whether the process has received SIGTERM while it blocks that signal. See ShdPnd in proc(5). */
export function hasPendingSigterm({ pid }: ProcessIdentity): boolean {
  try {
    const [, mask = '0'] = /^ShdPnd:\s*(\w+)$/m.exec(readFileSync(`/proc/${pid}/status`, 'latin1')) ?? [];
    return ((BigInt(`0x${mask}`) >> BigInt(constants.signals.SIGTERM - 1)) & 1n) === 1n;
  } catch {
    return false;
  }
}

/** Sends SIGKILL, which also terminates a stopped process. */
function kill(identity: ProcessIdentity): void {
  if (!isAlive(identity)) return;
  try {
    process.kill(identity.pid, 'SIGKILL');
  } catch (error) {
    if (systemCodeOf(error) !== 'ESRCH') throw error;
  }
}

/**
 * Waits until the processes have ended. Releasing guest memory takes about 0.25 s per GiB, so the wait ends after
 * `exitingMs` if only that remains.
 * @returns the processes that are still running at the timeout
 */
export async function awaitExit(
  identities: readonly ProcessIdentity[],
  timeoutMs: number,
  exitingMs: number = timeoutMs,
): Promise<readonly ProcessIdentity[]> {
  const began = monotonic();
  for (;;) {
    const alive = identities.filter(isAlive);
    const running = alive.filter(isRunning);
    if (alive.length === 0 || monotonic() - began >= (running.length > 0 ? timeoutMs : exitingMs))
      return running;
    await sleep(limits.poll_ms);
  }
}

/** @returns the processes that are still running at the timeout */
export function killAndWait(
  identities: readonly ProcessIdentity[],
  timeoutMs: number = limits.kill_ms,
  exitingMs: number = timeoutMs,
): Promise<readonly ProcessIdentity[]> {
  identities.forEach(kill);
  return awaitExit(identities, timeoutMs, exitingMs);
}
