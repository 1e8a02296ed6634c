// Raises the CPU priority of the engine and QEMU during a promotion.
import { writeFileSync } from 'node:fs';
import { limits } from '../common/limits.js';
import { isAlive, type ProcessIdentity } from '../common/process-identity.js';

/** This nice value gives about 30 times the default CPU share. */
const BOOSTED_NICE = -15;
const DEFAULT_NICE = 0;

/**
 * Sets the nice value of the autogroup that contains the engine and QEMU. Without a CPU cgroup, per-thread nice values
 * apply only within a session (sched(7)).
 */
function setAutogroupNice(engine: ProcessIdentity, nice: number): void {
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
export async function withPriorityBoost<Result>(
  engine: ProcessIdentity,
  work: () => Promise<Result>,
): Promise<Result> {
  setAutogroupNice(engine, BOOSTED_NICE);
  try {
    return await work();
  } finally {
    setTimeout(endPriorityBoost, limits.priority_boost_ms, engine).unref();
  }
}

/** Resets the priority. A new supervisor also calls this, in case its predecessor died during a boost. */
export function endPriorityBoost(engine: ProcessIdentity): void {
  setAutogroupNice(engine, DEFAULT_NICE);
}
