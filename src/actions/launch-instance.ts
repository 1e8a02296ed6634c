import { mkdir, open } from 'node:fs/promises';
import { monotonic } from '../common/clock.js';
import { replicatedDisks, inspectDiskReplicas, sharedDisks } from '../config/replicated-disks.js';
import { translate } from '../config/engine-spec.js';
import { locateStores, withStores, type DeviceStore } from '../config/device-store.js';
import { prepareStore } from '../config/store-file.js';
import { exitCode } from '../pacemaker/exit-codes.js';
import { recordInitialParameters, writeParameters } from '../pacemaker/workarounds/parameter-record.js';
import { valuesOf, withTexts } from '../pacemaker/parameter-texts.js';
import { writeExitReason } from '../pacemaker/exit-reason.js';
import { bounded } from '../common/bounded.js';
import { AgentError, messageOf, systemCodeOf } from '../common/error.js';
import { enginePath, libraryDir, type Environment, type ResourcePaths } from '../common/paths.js';
import type { StoreName } from '../common/store-summary.js';
import { writeAll } from '../common/write-all.js';
import { DurableStore } from '../state/durable-state.js';
import { createRunDir, type Launch } from '../state/launch.js';
import { recordDomain } from '../state/pending-changes.js';
import { recordDefinition } from '../state/running-definition.js';
import { startSupervisor, supervisorCommand } from '../supervisor/client/start-supervisor.js';
import { killAll } from '../supervisor/process/kill-all.js';
import { awaitSupervisor } from '../supervisor/client/await-supervisor.js';
import { checkStart } from './check-start.js';
import { notPromotableReason, requireFencing } from './cluster-checks.js';
import { completeSettingsAtStart } from './complete-settings.js';
import { contextOf } from './context.js';
import { logFailedStart, logNotices } from './action-log.js';
import { dropSupersededRestore } from './superseded-restore.js';
import { chooseParameters, chooseUsableEndpoints, peersAtStart } from './start-settings.js';
import { writeSyncRecord } from '../state/sync-record.js';
import { publishStoppedState } from './offline/publish-state.js';
import { publishUtilization, reserveCapacity } from './utilization.js';
import type { Element } from '../common/xml.js';

/** Checks the configuration, creates the run directory and starts the supervisor. @returns the exit code */
export async function launchInstance(
  env: Environment,
  cib: Element | undefined,
  deadline: number,
): Promise<number> {
  const { paths, resource } = contextOf(env);
  const chosen = await chooseParameters(paths, env, cib);
  const values = valuesOf(resource, chosen.texts);
  const { vm, notices } = await checkStart(values, paths, env);
  const notPromotable = cib && notPromotableReason(cib, env);
  if (notPromotable !== undefined) {
    // This code stops the resource on every node. That is harmless here, because no guest can be running.
    writeExitReason(notPromotable);
    return exitCode.configured;
  }
  if (cib && !values.allow_unfenced) requireFencing(cib);
  const fits = !cib || (await reserveCapacity(env, cib, vm, values, deadline));
  await completeSettingsAtStart(cib, env);
  const endpoints = await chooseUsableEndpoints(paths, env, chosen, cib, deadline);
  const { node, ends, port: default_port, corosync_link = null } = endpoints;
  const supervisor = supervisorCommand(paths);
  const spec = translate({ vm, values, node, ends, supervisor }, paths, libraryDir(env));

  // Concurrent starts write the same files. The supervisor's lock lets only one of them proceed.
  await createLogDir(paths.log_dir);
  logNotices(paths, values, notices);
  await createConsoleLog(spec.machine.console_log);
  const { uuid: vm_uuid } = vm;
  const { log_level } = values;
  const peers = await peersAtStart(resource, node, endpoints);
  const { allow_unfenced, boot_elsewhere } = values;
  await dropSupersededRestore(paths, enginePath(env), node);
  const copied = replicatedDisks(vm, values);
  const stores = await locateStores(vm, values);
  const sharedStores = stores.filter(({ mode }) => mode !== 'replicated').map(({ path }) => path);
  const launch = {
    version: 1,
    ...{ resource, node, peers, vm_uuid, log_level },
    ...{ allow_unfenced, boot_elsewhere },
    ...(chosen.local.length > 0 && { local_parameters: [...chosen.local] }),
    copies: await inspectDiskReplicas(vm, copied),
    shared_disks: sharedDisks(vm, copied).concat(sharedStores),
    ...(await setUpStores(stores, paths, env)),
  } as const;
  await createRunDir(paths, launch, withStores(spec, stores, paths.state_dir));
  try {
    await writeSyncRecord(paths, { ...ends.listen, corosync_link, default_port });
    recordInitialParameters(paths.run_dir, withTexts(env, endpoints.texts));
    // The supervisor reports the configured values that this start could not use.
    if (chosen.running ?? endpoints.nodes) writeParameters(paths.run_dir, env);
    await recordDomain(paths, values.config);
    await recordDefinition(paths, values.config, vm);
    const child = await startSupervisor(paths, env);
    const status = await awaitSupervisor(paths, child, deadline - monotonic());
    if (status.phase === 'running') {
      if (!fits) return exitCode.ok;
      // A failure to set the utilization must not fail the start.
      const left = Math.max(deadline - monotonic(), 1);
      await bounded(
        'setting the utilization attributes',
        publishUtilization(resource, vm, values),
        left,
      ).catch((error: unknown) => {
        writeAll(2, `${messageOf(error)}\n`);
      });
      return exitCode.ok;
    }
    throw status.failure
      ? new AgentError(status.failure.code, status.failure.message)
      : new AgentError('engine-failed', `the supervisor is ${status.phase}: see ${paths.log}`);
  } catch (error) {
    await killAll(paths, node);
    await publishStoppedState(paths, env, 'stop', deadline);
    throw error;
  }
}

/** Logs the error of a start that has no caller to report to. */
export async function logBackgroundFailure(paths: ResourcePaths, error: unknown): Promise<void> {
  await createLogDir(paths.log_dir);
  logFailedStart(paths, error);
}

/** Creates the files of the device stores if necessary. Only a replicated file restricts where the guest may boot. */
async function setUpStores(
  stores: readonly DeviceStore[],
  paths: ResourcePaths,
  env: Environment,
): Promise<Pick<Launch, StoreName>> {
  const replicated: Pick<Launch, StoreName> = {};
  for (const store of stores) {
    const summary = await prepareStore(store, paths.state_dir, enginePath(env));
    if (store.mode !== 'replicated') continue;
    const generation = (await new DurableStore(paths).load())?.generation ?? 0;
    replicated[store.name] = { summary: { ...summary, modified_s: 0 }, generation };
  }
  return replicated;
}

async function createLogDir(path: string): Promise<void> {
  try {
    await mkdir(path, { recursive: true, mode: 0o750 });
  } catch (error) {
    throw new AgentError('state-unusable', `${path} cannot be created: ${messageOf(error)}`, {
      cause: error,
    });
  }
}

/** Fails the start early if the log cannot be created. It is private, because a console echoes its input. An existing log is left unchanged. */
async function createConsoleLog(path: string): Promise<void> {
  try {
    await (await open(path, 'ax', 0o600)).close();
  } catch (error) {
    if (systemCodeOf(error) === 'EEXIST') return;
    throw new AgentError('state-unusable', `the console log ${path} cannot be created: ${messageOf(error)}`, {
      cause: error,
    });
  }
}
