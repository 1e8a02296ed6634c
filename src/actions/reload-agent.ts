import { readFile } from 'node:fs/promises';
import * as v from 'valibot';
import { monotonic } from '../common/clock.js';
import { engineSpec, tuningOf } from '../config/engine-spec.js';
import { actionBudget } from '../pacemaker/environment.js';
import { forgetDegraded } from '../pacemaker/degraded-monitors.js';
import { exitCode } from '../pacemaker/exit-codes.js';
import { clearPendingReload, recordParameters } from '../pacemaker/parameter-record.js';
import { writeExitReason } from '../pacemaker/exit-reason.js';
import { readParameters, type ParameterValues } from '../pacemaker/parameters.js';
import { bounded } from '../common/bounded.js';
import { messageOf } from '../common/error.js';
import { limits } from '../common/limits.js';
import type { Environment, ResourcePaths } from '../common/paths.js';
import { writeAll } from '../common/write-all.js';
import { askSupervisor } from '../supervisor/client/client.js';
import { noRunDirError } from './orphans.js';
import { ensureSupervisor } from '../supervisor/client/await-supervisor.js';
import { contextOf, wasStarted } from './context.js';
import { awaitDeferredStart } from './deferred-start.js';
import { publishUtilization } from './utilization.js';

/**
 * Applies the reloadable parameters to the running VM. If a value is rejected, the action still succeeds, the old
 * values stay in effect, and the monitors report the error. A failed reload would make Pacemaker stop the guest.
 */
export async function reloadAgent(env: Environment): Promise<number> {
  const { paths } = contextOf(env);
  const deadline = monotonic() + actionBudget(env);
  await awaitDeferredStart(paths, deadline);
  if (!wasStarted(paths)) throw await noRunDirError(paths);
  await ensureSupervisor(paths, env, deadline - monotonic());
  recordParameters(paths.run_dir, env);
  await applyParameters(paths, env, deadline);
  // Pacemaker restarts the monitors after a reload. Their first result is then its only record of this node's role.
  forgetDegraded(paths.run_dir);
  return exitCode.ok;
}

/** Sends the reloadable parameters to the supervisor. If they are rejected, the monitors report the reason. */
export async function applyParameters(
  paths: ResourcePaths,
  env: Environment,
  deadline: number,
): Promise<void> {
  const ask = (request: Parameters<typeof askSupervisor>[1]) =>
    askSupervisor(paths.supervisor_socket, request, Math.max(deadline - monotonic(), 1));
  try {
    const values = readParameters(env);
    const { log_level } = values;
    await ask({ command: 'reload', tuning: tuningOf(values), log_level });
    await updateUtilization(paths, values, Math.max(deadline - monotonic(), 1));
  } catch (error) {
    const why = `${messageOf(error)}: the previous values remain in effect`;
    writeExitReason(why);
    await ask({ command: 'unheeded', why: why.slice(0, limits.health_message_characters) });
  }
  clearPendingReload(paths.run_dir);
}

/** Takes the utilization from engine.json, because the domain XML may have changed since the start. */
async function updateUtilization(
  paths: ResourcePaths,
  values: ParameterValues,
  boundMs: number,
): Promise<void> {
  const publish = async (): Promise<void> => {
    const { machine } = v.parse(engineSpec, JSON.parse(await readFile(paths.spec, 'utf8')));
    await publishUtilization(paths.resource, machine, values);
  };
  await bounded('setting the utilization attributes', publish(), boundMs).catch((error: unknown) => {
    writeAll(2, `${messageOf(error)}\n`);
  });
}
