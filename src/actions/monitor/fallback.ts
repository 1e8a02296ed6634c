import { monotonic } from '../../common/clock.js';
import { withEngine } from '../../engine/client.js';
import { AgentError, messageOf } from '../../common/error.js';
import { limits } from '../../common/limits.js';
import { isAlive } from '../../common/process-identity.js';
import type { Environment, ResourcePaths } from '../../common/paths.js';
import { decideMonitor, type MonitorVerdict } from '../../supervisor/health/decide-monitor.js';
import { readProcessRecord, type ProcessRecord } from '../../state/process-record.js';
import { describeXenDomains, isEngineAlive, findOrphans, orphanReason } from '../orphans.js';
import { killHungSupervisor } from '../../supervisor/client/await-supervisor.js';
import { contextOf, pathsIfStartable } from '../context.js';
import { readState } from '../offline/state-process.js';
import { spawnPublisher } from '../offline/background-publisher.js';
import { actionBudget, isRecurring, resourceName } from '../../pacemaker/environment.js';
import { exitCode } from '../../pacemaker/exit-codes.js';
import { reportMonitorResult, type NoAnswer } from './index.js';
import { startSupervisor } from '../../supervisor/client/start-supervisor.js';

/** The fallback for an unresponsive supervisor: queries the engine directly and starts a new supervisor. */
export async function monitorFallback(env: Environment, why: NoAnswer): Promise<number> {
  return reportMonitorResult(await fallbackVerdict(contextOf(env).paths, env, why), env);
}

/**
 * Monitors a resource that has no run directory. It is stopped unless orphaned processes or Xen domains exist. A probe also publishes
 * the node's persistent state.
 */
export async function monitorUnstarted(env: Environment): Promise<number> {
  const paths = pathsIfStartable(env);
  const deadline = monotonic() + actionBudget(env);
  const orphans = paths ? await findOrphans(paths) : [];
  if (paths && orphans.length > 0) {
    const durable = await readState(paths.resource, env, deadline - monotonic()).catch(() => undefined);
    const code = durable?.role === 'primary' ? exitCode.failed_promoted : exitCode.generic;
    return reportMonitorResult({ code, recurring: code, reason: orphanReason(paths, orphans) }, env);
  }
  const code = exitCode.not_running;
  const reason = `${resourceName(env)} is not running on this node`;
  if (paths && !isRecurring(env)) await spawnPublisher(paths, env);
  return reportMonitorResult({ code, recurring: code, reason }, env);
}

/** Says what may still run the guest after the death of the engine. */
async function survivorOf(paths: ResourcePaths, { qemu }: ProcessRecord): Promise<string | undefined> {
  const [survivor] = qemu && isAlive(qemu) ? [`QEMU (process ${qemu.pid})`] : await describeXenDomains(paths);
  return survivor && `${survivor} has outlived the engine and the supervisor: stop the resource`;
}

export async function fallbackVerdict(
  paths: ResourcePaths,
  env: Environment,
  why: NoAnswer,
): Promise<MonitorVerdict> {
  const record = await readProcessRecord(paths);
  if (!(await isEngineAlive(paths, record))) {
    // Pacemaker may be too busy to react. The peer then needs a supervisor here to confirm the loss.
    if (record.engine && isRecurring(env)) await startSupervisor(paths, env).catch(() => undefined);
    return decideMonitor({
      phase: 'lost',
      engine: undefined,
      was_promoted: record.promoted,
      survivor: await survivorOf(paths, record).catch(messageOf),
      failure: `the engine and the supervisor have exited: see ${paths.log} (${why.message})`,
    });
  }
  const status = await withEngine(paths.engine_socket, (engine) => engine.status()).catch(() => undefined);
  await killHungSupervisor(paths, new AgentError(why.code, why.message));
  await startSupervisor(paths, env).catch(() => undefined);
  return decideMonitor({
    resource: paths.resource,
    phase: 'running',
    engine: status,
    was_promoted: record.promoted,
    promotion_pending: record.ahead_since !== undefined,
    failure: `neither the supervisor nor the engine answered within ${limits.status_ms} ms: see ${paths.log}`,
  });
}
