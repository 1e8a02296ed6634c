import { rm } from 'node:fs/promises';
import { attributeName } from '../../common/node-attributes.js';
import { bounded } from '../../common/bounded.js';
import { monotonic } from '../../common/clock.js';
import { systemCodeOf } from '../../common/error.js';
import { wantsPreference, withdrawPreference } from '../../pacemaker/device-preference.js';
import { maintenanceLease, releaseMaintenance } from '../../pacemaker/node-maintenance.js';
import { deleteAttribute } from '../../pacemaker/tools.js';
import { limits } from '../../common/limits.js';
import type { ResourcePaths } from '../../common/paths.js';
import { isAlive, isRunning, killAndWait, type ProcessIdentity } from '../../common/process-identity.js';
import { cleanUpNetwork } from '../../engine/network-cleanup.js';
import { readLaunch } from '../../state/launch.js';
import { childrenOf, findProcesses, readProcessRecord, storageDaemons } from '../../state/process-record.js';
import { lateWritesError, survivorError } from './survivor-error.js';
import { destroyXenDomains } from './xen-domains.js';

/** Lists the resource's local processes: recorded ones, command-line matches, storage daemons and their children. */
export async function allProcesses(paths: ResourcePaths): Promise<readonly ProcessIdentity[]> {
  const { supervisor, engine, qemu } = await readProcessRecord(paths);
  const recorded = [supervisor, engine, qemu].filter((one) => one !== undefined).filter(isAlive);
  const known = [...recorded, ...(await findProcesses(paths)), ...(await storageDaemons(paths))];
  const children = (await Promise.all(known.map(({ pid }) => childrenOf(pid)))).flat();
  const byPid = new Map([...known, ...children].map((one) => [one.pid, one]));
  // The calling process may be among the children.
  byPid.delete(process.pid);
  return [...byPid.values()];
}

/**
 * Kills all remaining processes and Xen domains, and removes the run directory. Works without a configuration or a
 * responsive cluster.
 * @throws AgentError survivor: a process, a domain or a pending write remains, so the node must be fenced
 */
export async function killAll(
  paths: ResourcePaths,
  node: string | undefined,
  deadline: number = monotonic() + limits.kill_ms,
): Promise<void> {
  // If the guest ran here, a failover may be waiting. Fencing is then faster than waiting for a process blocked in
  // the kernel.
  const { promoted, writes_late } = await readProcessRecord(paths);
  const until = promoted ? Math.min(deadline, monotonic() + limits.kill_ms) : deadline;
  // Repeat until no process is left, because the engine may have just respawned the supervisor.
  let found = await allProcesses(paths);
  while (found.length > 0) {
    const [left, exiting] = [until, deadline].map((end) => Math.max(end - monotonic(), limits.kill_min_ms));
    const survivors = await killAndWait(found, left, exiting);
    if (survivors.length > 0) throw survivorError(paths.resource, survivors);
    // A process that is still releasing memory at the deadline cannot run the guest, and does not fail the stop.
    found = (await allProcesses(paths)).filter(isRunning);
  }
  await cleanUpNetwork(paths);
  const recordedNode = async () => (await readLaunch(paths.launch).catch(() => undefined))?.node;
  await destroyXenDomains(paths, async () => (await recordedNode()) ?? node);
  if (writes_late === true) throw lateWritesError(paths.resource);
  if (wantsPreference(paths.run_dir))
    await bounded('removing the heuristic', withdrawPreference(paths.run_dir), limits.cluster_tool_ms).catch(
      () => undefined,
    );
  // After a failure, `kemari expire-maintenance` tries again.
  if (node !== undefined && maintenanceLease(paths) !== undefined)
    await bounded('ending the maintenance', releaseMaintenance(paths, node), limits.cluster_tool_ms).catch(
      () => undefined,
    );
  try {
    await rm(paths.run_dir, { recursive: true, force: true });
  } catch (error) {
    if (systemCodeOf(error) !== 'ENOTEMPTY' || monotonic() >= deadline) throw error;
    // A concurrent action has added a file, and may have restarted the supervisor.
    await killAll(paths, node, deadline);
    return;
  }
  if (node !== undefined) {
    // An unreachable attrd must not fail the stop. The score disappears when the node leaves.
    await deleteAttribute(attributeName('score', paths.resource), node).catch(() => undefined);
  }
}
