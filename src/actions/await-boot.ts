import { setTimeout as sleep } from 'node:timers/promises';
import { monotonic } from '../common/clock.js';
import { AgentError, elide, messageOf } from '../common/error.js';
import { limits } from '../common/limits.js';
import type { Environment, ResourcePaths } from '../common/paths.js';
import { writeAll } from '../common/write-all.js';
import { exitCode } from '../pacemaker/exit-codes.js';
import { askSupervisor, supervisorStatus } from '../supervisor/client/client.js';
import { scriptsOf } from './monitor/guest.js';
import { runScripts } from './monitor/scripts.js';

/**
 * Waits until a booting guest passes its monitor scripts, as ocf:heartbeat:VirtualDomain does. This delays dependent
 * resources and recurring monitors until the guest's services are up.
 * @throws AgentError timeout; engine-failed: the guest stopped
 */
export async function awaitBoot(paths: ResourcePaths, env: Environment, deadline: number): Promise<void> {
  const scripts = scriptsOf(env);
  let hasStalled = false;
  for (;;) {
    const result = await runScripts('monitor_scripts', scripts, env, deadline);
    if (result.outcome === 'passed') return;
    hasStalled ||= result.outcome === 'stalled';
    const isLate = monotonic() + limits.script_retry_ms >= deadline;
    // After a stall, the guest has had less time than the operator allows. The monitors then judge it.
    if (result.outcome === 'error' || (isLate && hasStalled)) {
      writeAll(2, `${result.message}\n`);
      return;
    }
    if (isLate) {
      const sick = elide(
        `the guest did not come up in time: ${result.message}`,
        limits.health_message_characters,
      );
      await askSupervisor(paths.supervisor_socket, { command: 'health', sick }, limits.status_ms).catch(
        (error: unknown) => {
          writeAll(2, `failed to report the boot timeout to the supervisor: ${messageOf(error)}\n`);
        },
      );
      throw new AgentError('timeout', sick);
    }
    await sleep(limits.script_retry_ms);
    await requireGuest(paths);
  }
}

/** Fails early if the guest died, because a failover may be waiting. @throws AgentError engine-failed */
async function requireGuest(paths: ResourcePaths): Promise<void> {
  // If the supervisor does not answer, the next iteration tries again.
  const status = await supervisorStatus(paths.supervisor_socket, limits.status_ms).catch(() => undefined);
  if (status === undefined || status.monitor.code === exitCode.promoted) return;
  const why = status.monitor.reason ?? status.failure?.message ?? 'unknown reason';
  throw new AgentError('engine-failed', `the guest stopped during boot: ${why}`);
}
