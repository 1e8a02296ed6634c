import { bounded } from '../common/bounded.js';
import { messageOf } from '../common/error.js';
import { limits } from '../common/limits.js';
import type { Environment, ResourcePaths } from '../common/paths.js';
import { writeAll } from '../common/write-all.js';
import { withEngine } from '../engine/client.js';
import { actionBudget } from '../pacemaker/environment.js';
import { keepsInstance } from '../pacemaker/next-transition.js';
import { recordPromoted } from '../pacemaker/stale-monitor.js';
import { readProcessRecord } from '../state/process-record.js';
import { askSupervisor } from '../supervisor/client/client.js';
import { contextOf } from './context.js';

/**
 * Switches the guest over if Pacemaker takes its primary for a secondary, and therefore stops it without a demote. This affects
 * the target of a switchover before its promote, and a primary between a reload and its next monitor.
 * If both instances stop, the guest stays here to shut down. Never throws.
 * @param lacksDemote Pacemaker has promoted this instance, and has not demoted it
 */
export async function demoteBeforeStop(
  paths: ResourcePaths,
  budget_ms: number,
  lacksDemote: boolean,
): Promise<void> {
  const timeout_ms = Math.max(Math.floor(Math.min(budget_ms / 2, limits.whole_cib_ms)), 1);
  try {
    if (!lacksDemote && typeof (await readProcessRecord(paths)).ahead_since !== 'number') return;
    const { state, peer } = await withEngine(paths.engine_socket, (engine) => engine.status());
    if (state !== 'protected' || !peer.node || !(await keepsInstance(paths.resource, peer.node, timeout_ms)))
      return;
    await switchOver(paths, timeout_ms);
  } catch (error) {
    writeAll(2, `failed to switch the guest over before the stop; shutting it down: ${messageOf(error)}\n`);
  }
}

/**
 * Switches a protected guest over from a monitor, because Pacemaker has omitted the demote. An unprotected guest keeps running.
 * Never throws: the next monitor tries again.
 */
export async function demoteInMonitor(env: Environment): Promise<void> {
  const { paths } = contextOf(env);
  const timeout_ms = Math.ceil(actionBudget(env) / 2);
  const demote = async (): Promise<void> => {
    const { state } = await withEngine(paths.engine_socket, (engine) => engine.status());
    if (state === 'protected') await switchOver(paths, timeout_ms);
  };
  await bounded('the switchover', demote(), timeout_ms).catch((error: unknown) => {
    writeAll(2, `failed to switch the guest over; the next monitor tries again: ${messageOf(error)}\n`);
  });
}

async function switchOver(paths: ResourcePaths, timeout_ms: number): Promise<void> {
  await askSupervisor(paths.supervisor_socket, { command: 'demote', timeout_ms, shutdown_ms: 0 }, timeout_ms);
  recordPromoted(paths.run_dir, false);
}
