// A DC that is elected during a promote action does not know of it, and starts the monitor for the Unpromoted role.
// That monitor runs after the promotion. If it reported the Promoted role, Pacemaker would restart the guest.
// A result of 0 leaves the recorded promotion in force, and the next transition replaces the monitor.
// After `pcs resource debug-promote`, the same result lets Pacemaker promote the running guest.
// Pacemaker also starts that monitor if it gives the role to another node during a reload, because it records a reload as a start.
// No demote follows then, so the monitor must switch the guest over.
//
// Pacemaker versions: all. Observed with 2.1.5; no later release is known to differ.
import { existsSync } from 'node:fs';
import { setMarker } from '../../common/marker-file.js';
import type { Environment } from '../../common/paths.js';
import { metaAttribute } from '../environment.js';

const markerOf = (run_dir: string): string => `${run_dir}/promoted-by-pacemaker`;
const reloadMarkerOf = (run_dir: string): string => `${run_dir}/reloaded-since-promote`;

/** Records whether Pacemaker's last change of this instance's role was a promotion. Never throws. */
export function recordPromoted(run_dir: string, isPromoted: boolean): void {
  setMarker(reloadMarkerOf(run_dir), false);
  setMarker(markerOf(run_dir), isPromoted);
}

/** Records that a reload replaces Pacemaker's record of the promotion. Never throws. */
export function recordReload(run_dir: string): void {
  setMarker(reloadMarkerOf(run_dir), true);
}

/** Whether Pacemaker has promoted this instance, and has neither demoted nor stopped it since. */
export const isPromotedByPacemaker = (run_dir: string): boolean => existsSync(markerOf(run_dir));

/** Whether this monitor expects the Unpromoted role. */
export function expectsUnpromoted(env: Environment): boolean {
  return /^(?:Unpromoted|Slave)$/i.test(metaAttribute(env, 'role') ?? '');
}

/** Whether this monitor shows that Pacemaker has taken the Promoted role away without a demote. */
export function isDemoteOmitted(env: Environment, run_dir: string): boolean {
  return expectsUnpromoted(env) && isPromotedByPacemaker(run_dir) && existsSync(reloadMarkerOf(run_dir));
}
