import { messageOf } from '../common/error.js';
import { limits } from '../common/limits.js';
import type { ResourcePaths } from '../common/paths.js';
import { writeAll } from '../common/write-all.js';
import { withEngine } from '../engine/client.js';
import { keepsInstance } from '../pacemaker/next-transition.js';
import { readProcessRecord } from '../state/process-record.js';
import { askSupervisor } from '../supervisor/client/client.js';

/**
 * Switches a guest back if Pacemaker stops the target of its switchover instead of promoting it. Pacemaker takes that
 * instance for a secondary, so it sends no demote. If both instances stop, the guest stays here to shut down. Never throws.
 */
export async function handBack(paths: ResourcePaths, budget_ms: number): Promise<void> {
  const timeout_ms = Math.max(Math.floor(Math.min(budget_ms / 2, limits.whole_cib_ms)), 1);
  try {
    if (typeof (await readProcessRecord(paths)).ahead_since !== 'number') return;
    const { state, peer } = await withEngine(paths.engine_socket, (engine) => engine.status());
    if (state !== 'protected' || !peer.node || !(await keepsInstance(paths.resource, peer.node, timeout_ms)))
      return;
    await askSupervisor(
      paths.supervisor_socket,
      { command: 'demote', timeout_ms, shutdown_ms: 0 },
      timeout_ms,
    );
  } catch (error) {
    writeAll(2, `failed to switch the guest back before the stop; shutting it down: ${messageOf(error)}\n`);
  }
}
