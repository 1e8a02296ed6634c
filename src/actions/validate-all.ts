import { checkDiskAccess } from '../config/disk-access.js';
import { checkHostSupport } from '../config/host-support.js';
import { readVerifiedVm } from '../config/read-config.js';
import { checkRequirements } from '../config/requirements.js';
import { syncEndpoints } from '../config/sync-endpoints.js';
import { hostProbes } from '../host/probes.js';
import { exitCode } from '../pacemaker/exit-codes.js';
import { writeExitReason } from '../pacemaker/exit-reason.js';
import { checkLevel } from '../pacemaker/environment.js';
import { readParameters } from '../pacemaker/parameters.js';
import { AgentError } from '../common/error.js';
import type { Environment } from '../common/paths.js';
import { withoutReplacedMedia } from '../state/changed-media.js';
import { checkInstallation } from './check-start.js';
import { contextOf } from './context.js';
import { addressesOf } from '../config/sync-addresses.js';

/**
 * Level 0 checks only the parameters, because pcs may run on a node without the VM's files. Level 10 also checks the
 * domain and this host. Neither level checks meta attributes, which do not exist until the resource is created.
 */
export async function validateAll(env: Environment): Promise<number> {
  try {
    return await validate(env);
  } catch (error) {
    if (!(error instanceof AgentError && error.code === 'bad-parameter')) throw error;
    writeExitReason(error.message);
    return exitCode.configured;
  }
}

async function validate(env: Environment): Promise<number> {
  const values = readParameters(env);
  // The name is empty when the resource does not exist yet.
  const context = (env['OCF_RESOURCE_INSTANCE'] ?? '') === '' ? undefined : contextOf(env);
  if (checkLevel(env) < 10) return exitCode.ok;
  const vm = await readVerifiedVm(values.config, { qemu_commandline: values.allow_qemu_commandline });
  const paths = context?.paths;
  await checkRequirements(paths ? await withoutReplacedMedia(vm, paths) : vm, values, paths);
  await checkHostSupport(vm, hostProbes());
  await checkDiskAccess(vm.disks);
  await checkInstallation(env);
  const node = env['OCF_RESKEY_CRM_meta_on_node'];
  if (node !== undefined && node !== '') {
    syncEndpoints(await addressesOf(values), values.sync_port, node);
  }
  return exitCode.ok;
}
