// Raises the CPU priority of the engine and QEMU during a promotion.
import { writeFileSync } from 'node:fs';
import { limits } from '../common/limits.js';
import { isAlive, type ProcessIdentity } from '../common/process-identity.js';

/** This nice value gives about 30 times the default CPU share. */
const FIRST = -15;
const EQUAL = 0;

/**
 * Sets the nice value of the autogroup that contains the engine and QEMU. Without a CPU cgroup, per-thread nice values
 * apply only within a session (sched(7)).
 */
function setShare(engine: ProcessIdentity, nice: number): void {
  if (!isAlive(engine)) return;
  try {
    writeFileSync(`/proc/${engine.pid}/autogroup`, String(nice));
  } catch {
    // Best effort: the kernel may lack autogroups.
  }
}

/**
 * Boosts the priority until shortly after `work` completes. A resumed guest has cold caches and competes with the
 * cluster daemons. A permanent boost would let a busy guest starve the monitors.
 */
export async function withPrecedence<Result>(
  engine: ProcessIdentity,
  work: () => Promise<Result>,
): Promise<Result> {
  setShare(engine, FIRST);
  try {
    return await work();
  } finally {
    setTimeout(endPrecedence, limits.precedence_ms, engine).unref();
  }
}

/** Resets the priority. A new supervisor also calls this, in case its predecessor died during a boost. */
export function endPrecedence(engine: ProcessIdentity): void {
  setShare(engine, EQUAL);
}
