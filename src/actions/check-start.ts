// The checks with which every start begins. `check-next-boot.ts` repeats them while the guest runs.
import { access } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { AgentError } from '../common/error.js';
import { libraryDir, type Environment, type ResourcePaths } from '../common/paths.js';
import { inspectConfig } from '../config/read-config.js';
import { checkRequirements } from '../config/requirements.js';
import { requireVm, type DomainReport } from '../domain/read-domain.js';
import type { Vm } from '../domain/vm.js';
import type { HostProbes } from '../host/probes.js';
import type { ParameterValues } from '../pacemaker/parameters.js';
import { withoutReplacedMedia } from '../state/changed-media.js';

/**
 * Reads the domain XML, and checks that this node has everything that the VM needs. Changes nothing.
 * @throws AgentError bad-config, bad-parameter, missing-requirement, state-unusable
 */
export async function checkStart(
  values: ParameterValues,
  paths: ResourcePaths,
  env: Environment,
  host?: HostProbes,
): Promise<{ readonly vm: Vm; readonly notices: DomainReport['notices'] }> {
  const report = await inspectConfig(
    values.config,
    { qemu_commandline: values.allow_qemu_commandline },
    host,
  );
  const vm = requireVm(report, values.config);
  await checkRequirements(await withoutReplacedMedia(vm, paths), values, paths);
  await checkInstallation(env);
  if (vm.console_log !== undefined) await checkConsoleFolder(vm.console_log, paths);
  return { vm, notices: report.notices };
}

/** A start creates Kemari's own log directory, but no other. */
async function checkConsoleFolder(log: string, { log_dir }: ResourcePaths): Promise<void> {
  const folder = dirname(log);
  if (folder === log_dir) return;
  await access(folder).catch((error: unknown) => {
    throw new AgentError('state-unusable', `the console log ${log} cannot be created: create ${folder}`, {
      cause: error,
    });
  });
}

export function installedFiles(env: Environment): string[] {
  return ['kemari-engine', 'libkemari_qemu.so'].map((name) => join(libraryDir(env), name));
}

/** @throws AgentError missing-requirement */
export async function checkInstallation(env: Environment): Promise<void> {
  for (const file of installedFiles(env)) {
    await access(file).catch((error: unknown) => {
      throw new AgentError('missing-requirement', `${file} does not exist: reinstall Kemari`, {
        cause: error,
      });
    });
  }
}
