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
import { askSupervisor } from '../supervise/client.js';
import { absenceError } from './absence.js';
import { reviveSupervisor } from './await-supervisor.js';
import { contextOf, wasStarted } from './context.js';
import { tellUtilization } from './utilization.js';

/**
 * Other values of reloadable parameters: the guest runs on, and takes them as they are. Whatever is wrong with them, it runs on as it
 * was, and the monitors say why: a reload that fails makes Pacemaker stop the guest, on every node for a wrong parameter.
 */
export async function reloadAgent(env: Environment): Promise<number> {
  const { paths } = contextOf(env);
  if (!wasStarted(paths)) throw await absenceError(paths);
  const deadline = monotonic() + actionBudget(env);
  await reviveSupervisor(paths, env, deadline - monotonic());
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
  const ask = (order: Parameters<typeof askSupervisor>[1]) =>
    askSupervisor(paths.supervisor_socket, order, Math.max(deadline - monotonic(), 1));
  try {
    const values = readParameters(env);
    const { log_level } = values;
    await ask({ command: 'reload', tuning: tuningOf(values), log_level });
    await tellOfRunning(paths, values, Math.max(deadline - monotonic(), 1));
  } catch (error) {
    const why = `${messageOf(error)}: the VM runs on with the values that it had`;
    writeExitReason(why);
    await ask({ command: 'unheeded', why: why.slice(0, limits.sickness_characters) });
  }
  clearPendingReload(paths.run_dir);
}

/** What the VM takes of a host, as it runs: its description may be another one by now. The cluster is waited for no longer than that. */
async function tellOfRunning(paths: ResourcePaths, values: ParameterValues, boundMs: number): Promise<void> {
  const tell = async (): Promise<void> => {
    const { machine } = v.parse(engineSpec, JSON.parse(await readFile(paths.spec, 'utf8')));
    await tellUtilization(paths.resource, machine, values);
  };
  await bounded('telling the cluster of the utilization', tell(), boundMs).catch((error: unknown) => {
    writeAll(2, `${messageOf(error)}\n`);
  });
}
