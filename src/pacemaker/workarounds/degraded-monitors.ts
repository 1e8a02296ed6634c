// A recurring monitor reports a degraded result only from its second run. Pacemaker (2.1.5, 3.0.0) replaces the pending
// record of a monitor with its first result. However, it stores a degraded result as the last failure, and the monitor
// stays pending until the result changes. If the resource stops or changes role first, the pending record remains and
// the instance counts as possibly active. With more nodes than instances, every transition then restarts another
// instance. Since 2.1.7, `crm_resource --wait` also hangs.
//
// The first monitor after a demote hides a power-off of the guest for the same reason. Each monitor that then reports it
// leaves a marker too, for `power-off-count.ts`.
//
// Pacemaker versions: all. Observed with 2.1.5 and 3.0.0.
import { closeSync, openSync, readdirSync, rmSync } from 'node:fs';

const PREFIX = 'degraded-';
/** The marker of a monitor that has reported "not running". The monitor's interval follows. */
export const NOT_RUNNING = 'not-running-';

/** Creates a marker for the monitor with this interval. Returns true if it is new. Never throws. */
export function markMonitor(run_dir: string, prefix: string, interval: string): boolean {
  try {
    closeSync(openSync(`${run_dir}/${prefix}${interval.replace(/\D/g, '')}`, 'wx', 0o600));
    return true;
  } catch {
    return false;
  }
}

/** Records a degraded result for the monitor with this interval. Returns true the first time. */
export function isFirstDegraded(run_dir: string, interval: string): boolean {
  return markMonitor(run_dir, PREFIX, interval);
}

/**
 * Whether a more frequent monitor already reports the degraded result. When a node joins, Pacemaker keeps only one
 * degraded entry for an instance. It then restarts two degraded monitors in turn, and `crm_resource --wait` never returns.
 */
export function hasFasterDegraded(run_dir: string, interval: string): boolean {
  try {
    const isFaster = (name: string) => Number(name.slice(PREFIX.length)) < Number(interval);
    return readdirSync(run_dir).some((name) => name.startsWith(PREFIX) && isFaster(name));
  } catch {
    return false;
  }
}

/** Clears the records when Pacemaker restarts its monitors. Never throws. */
export function forgetDegraded(run_dir: string): void {
  try {
    for (const name of readdirSync(run_dir))
      if (name.startsWith(PREFIX)) rmSync(`${run_dir}/${name}`, { force: true });
  } catch {
    // The run directory may not exist.
  }
}
