import { existsSync } from 'node:fs';
import { monotonic } from '../common/clock.js';
import { actionBudget, isRunByPacemaker } from '../pacemaker/environment.js';
import { exitCode } from '../pacemaker/exit-codes.js';
import { initialParameters, recordParameters } from '../pacemaker/workarounds/parameter-record.js';
import { toAgentError } from '../common/error.js';
import { recordPromoted } from '../pacemaker/workarounds/stale-monitor.js';
import { limits } from '../common/limits.js';
import type { Environment } from '../common/paths.js';
import { askSupervisor } from '../supervisor/client/client.js';
import { contextOf, wasStarted } from './context.js';
import { isEmpty } from './is-empty.js';
import { withoutRejected } from './without-rejected.js';
import { watchSupervisor } from '../supervisor/client/watch-supervisor.js';

/** The parameters with `needs_cold_boot`. Loading the parameter table would delay a failover. */
export const COLD_BOOT_VARIABLES = ['config', 'disk_mode', 'tracker', 'allow_qemu_commandline'].map(
  (name) => `OCF_RESKEY_${name}`,
);

export async function promote(env: Environment): Promise<number> {
  const deadline = monotonic() + actionBudget(env);
  try {
    return await promoteInstance(env, deadline);
  } catch (error) {
    // Without on-fail=demote, Pacemaker would stop what may be the last copy of the guest.
    await (await import('./complete-settings.js')).restoreSettings(env, deadline);
    throw error;
  }
}

/** This action adds to the failover time, so it sends the request before doing any other work. */
async function promoteInstance(env: Environment, deadline: number): Promise<number> {
  const { paths } = contextOf(env);
  if (existsSync(paths.deferred_start))
    await (await import('./deferred-start.js')).awaitDeferredStart(paths, deadline);
  if (!wasStarted(paths)) {
    const { noRunDirError } = await import('./orphans.js');
    throw await noRunDirError(paths, ': start it before promoting it');
  }
  if (!isRunByPacemaker(env)) await (await import('./manual-promote.js')).refuseIfPrimaryConnected(paths);
  const initial = initialParameters(paths.run_dir) ?? env;
  if (existsSync(paths.empty_marker) || COLD_BOOT_VARIABLES.some((name) => initial[name] !== env[name]))
    await (await import('./restart-instance.js')).restartBeforeBoot(paths, env);
  const ask = async () => {
    const left = deadline - monotonic();
    const timeout_ms = Math.max(Math.floor(left - limits.answer_ms), 1);
    return await askSupervisor(paths.supervisor_socket, { command: 'promote', timeout_ms }, left);
  };
  const watch = watchSupervisor(paths);
  const usable = withoutRejected(paths.run_dir, env);
  const scripts = usable['OCF_RESKEY_monitor_scripts'] ?? '';
  let answer;
  let wasBooted = false;
  const asked = ask();
  // If the reply is lost, this shows whether the promotion was a boot. It runs second to avoid delaying the request.
  const before = scripts === '' ? undefined : isEmpty(paths);
  try {
    answer = await asked;
  } catch (error) {
    await watch.end();
    if (toAgentError(error, 'protocol').code !== 'not-running') throw error;
    const { ensureSupervisor } = await import('../supervisor/client/await-supervisor.js');
    await ensureSupervisor(paths, env, deadline - monotonic());
    answer = await ask();
    // The previous supervisor may have booted the guest before it died.
    wasBooted = answer['promoted'] === 'already' && (await before) === true;
  }
  await watch.end();
  if (isRunByPacemaker(env)) recordPromoted(paths.run_dir, true);
  recordParameters(paths.run_dir, env);
  if ((answer['promoted'] === 'cold' || wasBooted) && scripts !== '') {
    const { awaitBoot } = await import('./await-boot.js');
    await awaitBoot(paths, usable, deadline);
  }
  return exitCode.ok;
}
