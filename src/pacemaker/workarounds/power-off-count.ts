// Pacemaker restarts an instance whose guest has powered off, because its monitors report "not running". It also counts
// each of those results towards `migration-threshold`, although nothing has failed. The stop therefore takes them off the
// fail count. If Pacemaker has banned the node meanwhile, it lifts the ban in its next transition.
//
// Each monitor has its own fail count, and the history keeps only the last failure. The monitors therefore leave markers.
//
// Pacemaker versions: all.
import { readdirSync, rmSync } from 'node:fs';
import { lowerFailCount } from '../fail-count.js';
import { NOT_RUNNING } from './degraded-monitors.js';

/** Deletes the markers first, so that a repeated stop lowers no count twice. @throws AgentError if the cluster refuses */
export async function discountPowerOff(resource: string, node: string, run_dir: string): Promise<void> {
  const markers = readdirSync(run_dir).filter((name) => name.startsWith(NOT_RUNNING));
  for (const name of markers) rmSync(`${run_dir}/${name}`, { force: true });
  await Promise.all(
    markers.map((name) => lowerFailCount(resource, node, name.replace(NOT_RUNNING, 'monitor_'))),
  );
}
