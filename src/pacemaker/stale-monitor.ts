// A DC that is elected during a promote action does not know of it, and starts the monitor for the Unpromoted role.
// That monitor runs after the promotion. If it reported the Promoted role, Pacemaker would restart the guest.
// A result of 0 leaves the recorded promotion in force, and the next transition replaces the monitor.
import { existsSync, rmSync, writeFileSync } from 'node:fs';
import type { Environment } from '../common/paths.js';
import { metaAttribute } from './environment.js';

const markerOf = (run_dir: string): string => `${run_dir}/promoted-by-pacemaker`;

/** Records whether Pacemaker's last change of this instance's role was a promotion. Never throws. */
export function recordPromoted(run_dir: string, isPromoted: boolean): void {
  try {
    if (isPromoted) writeFileSync(markerOf(run_dir), '', { mode: 0o600 });
    else rmSync(markerOf(run_dir), { force: true });
  } catch {
    // The action must not fail for this.
  }
}

/** Whether this monitor expects the role that Pacemaker's own promotion has ended. */
export function isStaleMonitor(env: Environment, run_dir: string): boolean {
  return /^(?:Unpromoted|Slave)$/i.test(metaAttribute(env, 'role') ?? '') && existsSync(markerOf(run_dir));
}
