// Checks whether a running instance could start again. The supervisor runs this command; see `supervisor/boot/next-boot.ts`.
import { createHash } from 'node:crypto';
import { readFile, stat, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { AgentError, messageOf } from '../common/error.js';
import { pathsOf, type Environment, type ResourcePaths } from '../common/paths.js';
import { writeAll } from '../common/write-all.js';
import { qemuOf } from '../config/engine-spec.js';
import { checkHostSupport, missingForNetwork } from '../config/host-support.js';
import { addressesOf } from '../config/sync-addresses.js';
import { syncEndpoints } from '../config/sync-endpoints.js';
import type { Vm } from '../domain/vm.js';
import { hostProbes } from '../host/probes.js';
import { exitCode } from '../pacemaker/exit-codes.js';
import { readParameters, type ParameterValues } from '../pacemaker/parameters.js';
import { initialParameters, recordedParameters } from '../pacemaker/workarounds/parameter-record.js';
import { readLaunch, readSpec } from '../state/launch.js';
import { readSettingsRecord } from '../state/settings-record.js';
import { writeStartInputs } from '../state/start-inputs.js';
import { ADDRESS_NAMES } from '../supervisor/settings/apply-settings.js';
import { checkCapacity } from './check-capacity.js';
import { checkStart } from './check-start.js';
import { listStartInputs, watchedProbes } from './list-start-inputs.js';

/** `kemari check-start`: prints why the running instance could not start again with the configured parameters, if so. */
export async function checkStartCommand(resource: string, env: Environment): Promise<number> {
  const paths = pathsOf(resource, env);
  const recorded = recordedParameters(paths.run_dir);
  const parameters = Object.keys(recorded).length > 0 ? recorded : initialParameters(paths.run_dir);
  // The start action may not have written the record yet.
  if (!parameters) return exitCode.ok;
  try {
    const values = readParameters(parameters);
    // What the inputs of `list-start-inputs.ts` do not cover.
    const uncovered = new Set<string>();
    const host = watchedProbes(hostProbes(), () => uncovered.add('probe'));
    const { vm } = await checkStart(values, paths, env, host);
    const { node, vm_uuid } = await readLaunch(paths.launch);
    if (vm.uuid !== vm_uuid)
      throw new AgentError('bad-config', `${values.config} has another <uuid>: restore the UUID ${vm_uuid}`);
    if (await hasRejectedAddresses(paths)) {
      syncEndpoints(await addressesOf(values), values.sync_port, node);
      uncovered.add('addresses');
    }
    await checkDiskSources(vm, values, paths);
    await checkHostOnce(vm, paths);
    const [missing] = await missingForNetwork(vm, host);
    if (missing !== undefined) throw new AgentError('missing-requirement', missing);
    if (!(await checkCapacity(paths, vm, values))) uncovered.add('capacity');
    // The run directory may be full, which has its own hazard. The supervisor then repeats the check.
    if (uncovered.size === 0 && !vm.xen)
      await writeStartInputs(paths, listStartInputs(vm, values, paths, env)).catch(() => undefined);
  } catch (error) {
    // A cluster or a resolver that does not answer says nothing about the next start.
    if (!(error instanceof AgentError && error.code === 'unavailable')) writeAll(1, messageOf(error));
  }
  return exitCode.ok;
}

/** A start looks up the addresses. The instance has already tried those. */
async function hasRejectedAddresses({ run_dir }: ResourcePaths): Promise<boolean> {
  const { rejected = {} } = (await readSettingsRecord(run_dir)) ?? {};
  return ADDRESS_NAMES.some((name) => name in rejected);
}

/** Another file lacks the writes that the guest has made since it was copied. */
async function checkDiskSources(vm: Vm, { config }: ParameterValues, paths: ResourcePaths): Promise<void> {
  for (const { name, source, read_only } of (await readSpec(paths)).machine.disks) {
    const next = vm.disks.find((disk) => disk.name === name)?.source;
    if (read_only || source.kind !== 'local' || next?.kind !== 'local' || next.path === source.path) continue;
    // A path that is gone has its own hazard.
    const used = await stat(source.path).catch(() => undefined);
    const named = await stat(next.path);
    if (used && (used.dev !== named.dev || used.ino !== named.ino))
      throw new AgentError(
        'bad-config',
        `${config} names ${next.path} for ${name}, but the guest writes to ${source.path}: undo the edit, and see "Move a disk to other storage" in docs/storage.md`,
      );
  }
}

/** A start leaves these checks to QEMU. They run QEMU too, so a pass holds until the domain or QEMU changes. */
async function checkHostOnce(vm: Vm, { run_dir }: ResourcePaths): Promise<void> {
  const record = join(run_dir, 'host-checked');
  const qemu_changed_ms = vm.xen ? 0 : (await stat(qemuOf(vm))).ctimeMs;
  const inputs = createHash('sha256')
    .update(JSON.stringify([vm, qemu_changed_ms]))
    .digest('hex');
  if ((await readFile(record, 'utf8').catch(() => '')) === inputs) return;
  await checkHostSupport(vm, hostProbes());
  // The run directory may be full, which has its own hazard. The next check then runs QEMU again.
  await writeFile(record, inputs, { mode: 0o600 }).catch(() => undefined);
}
