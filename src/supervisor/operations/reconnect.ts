// With protect=false, the engine has no peers, and a demote would pause the guest at once. Pacemaker would then shut it down.
import { setTimeout as sleep } from 'node:timers/promises';
import { bounded } from '../../common/bounded.js';
import { monotonic } from '../../common/clock.js';
import { messageOf } from '../../common/error.js';
import { limits } from '../../common/limits.js';
import { withEngine } from '../../engine/client.js';
import { simulate } from '../../pacemaker/simulate.js';
import type { SupervisorParts } from '../cluster/parts.js';
import { valuesInEffect } from '../cluster/values-in-effect.js';
import type { EngineSession } from '../process/engine-session.js';
import type { SettingsReconciler } from '../settings/settings-reconciler.js';

/**
 * Restores the sync link for a demote, which then builds a replica and hands the guest over. Never throws.
 * @param deadline the monotonic time at which the demote ends
 */
export async function reconnectForSwitchover(
  { launch, paths, store, log }: SupervisorParts,
  session: EngineSession,
  settings: SettingsReconciler,
  deadline: number,
): Promise<void> {
  const step_ms = Math.ceil(Math.max(Math.min((deadline - monotonic()) / 6, limits.demote_connect_ms), 1));
  try {
    // A restarted supervisor knows the parameter only after its first pass.
    const protect = store.model.protect ?? (await valuesInEffect(paths, 'protect')).protect;
    if (protect) return;
    // A guest that stops on all nodes needs no replica. If the scheduler does not answer, a replica is the safe choice.
    const next = await simulate(step_ms).catch(() => undefined);
    if (next?.nodesOf(launch.resource).every((node) => node === launch.node)) return;
    log.info('building a replica for the switchover, although protect is false');
    store.update({ replica_wanted_until: deadline });
    await withEngine(paths.engine_socket, (engine) => engine.acceptPeers());
    await bounded('applying the settings', settings.reconcile(), step_ms);
    // The engine does not wait for a peer that it has dialed in vain before.
    const end = monotonic() + step_ms;
    while (!(await session.status()).peer.connected && monotonic() < end) await sleep(limits.poll_ms);
  } catch (error) {
    log.warn(`failed to restore the sync link for the switchover: ${messageOf(error)}`);
  }
}
