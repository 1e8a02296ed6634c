import { setTimeout as sleep } from 'node:timers/promises';
import { monotonic } from '../../common/clock.js';
import { AgentError } from '../../common/error.js';
import { limits } from '../../common/limits.js';
import type { Environment, ResourcePaths } from '../../common/paths.js';
import { killAndWait } from '../../common/process-identity.js';
import { supervisorStatus } from './client.js';
import { readProcessRecord } from '../../state/process-record.js';
import type { SupervisorStatus } from './read-status.js';
import { lockedExitCode, startSupervisor, type SupervisorChild } from './start-supervisor.js';

/** Waits until the supervisor has started its engine or reported a failure. @throws AgentError timeout */
export async function awaitSupervisor(
  paths: ResourcePaths,
  child: SupervisorChild,
  budgetMs: number,
): Promise<SupervisorStatus> {
  const deadline = monotonic() + budgetMs;
  for (;;) {
    const left = deadline - monotonic();
    if (left <= 0) {
      throw new AgentError('timeout', `the supervisor was not ready within ${budgetMs} ms: see ${paths.log}`);
    }
    try {
      const status = await supervisorStatus(paths.supervisor_socket, left);
      if (status.phase !== 'starting') return status;
    } catch {
      const code = child.exitCode();
      // If another supervisor holds the lock, wait for that one.
      if (code !== undefined && code !== lockedExitCode) {
        throw new AgentError(
          'engine-failed',
          `the supervisor exited during start-up (exit code ${code}): see ${paths.log}`,
        );
      }
    }
    await sleep(limits.poll_ms);
  }
}

/**
 * Kills the supervisor after a request timed out, to release its lock. This is safe because all its state is on disk or
 * in the engine. A supervisor that is not listening may still be starting, so it is not killed.
 */
export async function killHungSupervisor(
  paths: ResourcePaths,
  error: unknown,
  boundMs: number = limits.kill_ms,
): Promise<void> {
  if (!(error instanceof AgentError) || error.code !== 'timeout') return;
  const { supervisor } = await readProcessRecord(paths);
  if (supervisor) await killAndWait([supervisor], Math.min(limits.kill_ms, boundMs));
}

/** Returns the supervisor's status. Restarts a crashed or hung supervisor first. */
export async function ensureSupervisor(
  paths: ResourcePaths,
  env: Environment,
  budgetMs: number,
): Promise<SupervisorStatus> {
  const deadline = monotonic() + budgetMs;
  try {
    const timeout = Math.min(budgetMs / 2, limits.monitor_ms);
    const status = await supervisorStatus(paths.supervisor_socket, timeout);
    if (status.phase !== 'starting') return status;
  } catch (error) {
    await killHungSupervisor(paths, error, deadline - monotonic());
  }
  return await awaitSupervisor(paths, await startSupervisor(paths, env), deadline - monotonic());
}
