// Restarts an instance that has neither a guest nor a replica, so that it uses new cold-boot parameters or an edited domain
// XML. Pacemaker regards the instance as running throughout, because it would record a restart that the agent asks for as a failure.
//
// The restart is necessary because the engine opens its TAP devices and dirty bitmaps once. A restart through Pacemaker would
// need a failed monitor, which counts towards `migration-threshold`.
import { rm } from 'node:fs/promises';
import { messageOf } from '../common/error.js';
import { limits } from '../common/limits.js';
import type { Environment, ResourcePaths } from '../common/paths.js';
import { writeAll } from '../common/write-all.js';
import { exitCode } from '../pacemaker/exit-codes.js';
import { initialParameters } from '../pacemaker/workarounds/parameter-record.js';
import { coldBootNames, differingNames, textsOf } from '../pacemaker/parameter-texts.js';
import { readParameters } from '../pacemaker/parameters.js';
import { hasEditedDomain } from '../state/pending-changes.js';
import { spawnBackground } from './background-process.js';
import { checkCapacity } from './check-capacity.js';
import { checkStart } from './check-start.js';
import { contextOf } from './context.js';
import { isEmpty } from './is-empty.js';
import { finishStart, start } from './start.js';
import { stopInstance } from './stop.js';
import { withoutRejected } from './without-rejected.js';

/** Applies pending changes before a promote boots the guest. If they are unusable, the guest boots with the old settings. */
export async function restartBeforeBoot(paths: ResourcePaths, given: Environment): Promise<void> {
  if (!(await isEmpty(paths))) return;
  const env = withoutRejected(paths.run_dir, given);
  const initial = textsOf(initialParameters(paths.run_dir) ?? env);
  const changed = differingNames(paths.resource, coldBootNames, initial, textsOf(env));
  if (changed.length === 0 && !(await hasEditedDomain(paths))) return;
  try {
    const values = readParameters(env);
    await checkCapacity(paths, (await checkStart(values, paths, env)).vm, values);
  } catch (error) {
    writeAll(2, `${messageOf(error)}: the previous values remain in effect\n`);
    return;
  }
  await stopInstance(paths, env);
  await start(env);
}

/** Lets a monitor restart the instance. The other actions treat the background process as a deferred start. */
export async function spawnRestart(env: Environment): Promise<void> {
  const timeout = { OCF_RESKEY_CRM_meta_timeout: String(limits.restart_instance_ms) };
  // The next monitor tries again.
  await spawnBackground('restart-instance', contextOf(env).paths.deferred_start, {
    ...env,
    ...timeout,
  }).catch(() => undefined);
}

/** `kemari restart-instance`: the background process. */
export async function restartInstance(env: Environment): Promise<number> {
  const { paths } = contextOf(env);
  if (!(await isEmpty(paths))) {
    await rm(paths.deferred_start, { force: true });
    return exitCode.ok;
  }
  await stopInstance(paths, withoutRejected(paths.run_dir, env));
  return await finishStart(env);
}
