// Reads what this node holds of a VM. The resource may already be deleted.
import { existsSync } from 'node:fs';
import { readdir } from 'node:fs/promises';
import { join } from 'node:path';
import { findChangedImage } from '../../actions/offline/publish-replaced.js';
import { enginePath, type ResourcePaths } from '../../common/paths.js';
import { locateStores } from '../../config/device-store.js';
import { readVm } from '../../config/read-config.js';
import { isBlank, replicatedDisks } from '../../config/replicated-disks.js';
import { conversionRecord } from '../../config/tpm-file.js';
import { nameOfSource } from '../../domain/disk-source.js';
import type { Vm } from '../../domain/vm.js';
import { resolvePath } from '../../host/mounts.js';
import { valuesOf, withTexts, type ParameterTexts } from '../../pacemaker/parameter-texts.js';
import { vmResources } from '../../pacemaker/resources.js';
import { cibConfiguration } from '../../pacemaker/tools.js';
import { findReplacedDisk, hasInconsistentDisk, readCopies } from '../../state/disk-copies.js';
import { isRestoreIncomplete } from '../../state/restore-marker.js';
import { readSettingsRecord } from '../../state/settings-record.js';
import type { CopiesReport } from './report.js';
import { savedPath } from './saved-definition.js';

/** The parameters with which the VM last ran on this node. They decide where its data is. */
export async function lastParameters({ resource, state_dir }: ResourcePaths): Promise<ParameterTexts> {
  const record = await readSettingsRecord(state_dir);
  if (record) return record.values;
  const configured = vmResources(await cibConfiguration()).find(({ id }) => id === resource);
  return Object.fromEntries(configured?.parameters ?? []);
}

/** The state directory. If the operator keeps a disk of the VM in it, only its other entries. */
export async function removableIn(
  state_dir: string,
  vm: Pick<Vm, 'disks' | 'nvram'> | undefined,
): Promise<string[]> {
  const named = [
    ...(vm?.disks ?? []).map(({ source }) => nameOfSource(source)),
    vm?.nvram?.path ?? [],
  ].flat();
  const kept = [...named, ...(await Promise.all(named.map(resolvePath)))];
  const holdsDisk = async (path: string) => {
    const prefixes = [path, await resolvePath(path)];
    return kept.some((disk) => prefixes.some((prefix) => `${disk}/`.startsWith(`${prefix}/`)));
  };
  if (!existsSync(state_dir) || !(await holdsDisk(state_dir))) return [state_dir];
  const removable: string[] = [];
  for (const name of await readdir(state_dir))
    if (!(await holdsDisk(join(state_dir, name)))) removable.push(join(state_dir, name));
  return removable;
}

export async function surveyCopies(paths: ResourcePaths): Promise<CopiesReport> {
  const { resource, state_dir } = paths;
  const texts = await lastParameters(paths);
  const values = valuesOf(resource, texts);
  const vm = existsSync(values.config) ? await readVm(values.config, { qemu_commandline: true }) : undefined;
  const replicated = vm ? replicatedDisks(vm, values) : new Set<string>();
  const written: string[] = [];
  for (const disk of vm?.disks.filter(({ name }) => replicated.has(name)) ?? []) {
    const isMissing = disk.source.kind === 'local' && !existsSync(disk.source.path);
    if (!isMissing && !(await isBlank(disk).catch(() => false))) written.push(nameOfSource(disk.source));
  }
  const stores = (vm ? await locateStores(vm, values) : []).filter(({ mode }) => mode === 'replicated');
  const files = stores.map((store) => (store.name === 'tpm' ? store.libvirt_directory : store.path));
  const env = withTexts({ OCF_RESOURCE_INSTANCE: resource }, texts);
  const copies = await readCopies(paths, enginePath(process.env));
  const changed =
    written.length > 0 ? (findReplacedDisk(copies) ?? (await findChangedImage(copies, env))) : undefined;
  const tpm = vm?.tpm ? [vm.tpm.path, conversionRecord(vm.tpm)] : [];
  return {
    is_replicated: replicated.size + stores.length + copies.length > 0,
    has_disk_data: written.length > 0,
    paths: [...written, ...files.filter((path) => existsSync(path))],
    is_inconsistent: hasInconsistentDisk(copies),
    is_restoring: isRestoreIncomplete(paths),
    changed_disk: changed ?? null,
    records: [...tpm, ...(await removableIn(state_dir, vm)), savedPath(resource)].filter((path) =>
      existsSync(path),
    ),
  };
}
