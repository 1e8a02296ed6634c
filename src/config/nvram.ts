import { join } from 'node:path';
import type { Nvram, Vm } from '../domain/vm.js';
import { isLocalFileSystem, isSharedFileSystem, mountContaining } from '../host/mounts.js';
import type { ParameterValues } from '../pacemaker/parameters.js';
import { NVRAM_NAME, replicatedDisks, diskModeOf, isAssumedShared } from './replicated-disks.js';
import type { EngineSpec } from './engine-spec.js';

/** The UEFI variable store, and how the nodes reach it. `auto`: shared, if the engine can verify that. */
export type NvramStore = Nvram & { readonly mode: 'auto' | 'shared' | 'replicated' };

type Storage = Pick<Vm, 'nvram' | 'disks'>;
type Parameters = Pick<ParameterValues, 'config' | 'disk_mode' | 'boot_elsewhere'>;

/**
 * libvirt keeps the NVRAM file in a local directory even if the disks are shared. The file's location therefore decides its mode,
 * unless `disk_mode` names it.
 * @throws AgentError bad-parameter, missing-requirement
 */
export async function locateNvram(vm: Storage, values: Parameters): Promise<NvramStore | undefined> {
  const { nvram } = vm;
  if (!nvram) return undefined;
  const mode = diskModeOf(NVRAM_NAME, values);
  const isExplicit = typeof values.disk_mode !== 'string' && mode !== 'auto';
  if (isExplicit || isDevice(nvram.path)) return { ...nvram, mode };
  return { ...nvram, mode: (await isOnSharedStorage(nvram.path, vm, values)) ? 'auto' : 'replicated' };
}

export function isDevice(path: string): boolean {
  return path.startsWith('/dev/');
}

async function isOnSharedStorage(path: string, vm: Storage, values: Parameters): Promise<boolean> {
  const mount = await mountContaining(path);
  if (isSharedFileSystem(mount.fstype)) return true;
  const copied = replicatedDisks(vm, values);
  for (const { name, source, read_only } of vm.disks) {
    if (read_only || copied.has(name) || source.kind === 'nbd') continue;
    // The operator may have forgotten disk_mode=replicated. The copies must still be compared before the first boot.
    if (isAssumedShared(name, values) && isLocalFileSystem(mount.fstype)) continue;
    if ((await mountContaining(source.path)).target === mount.target) return true;
  }
  return false;
}

/** Appends the store to the engine's disks. */
export function withNvram(spec: EngineSpec, nvram: NvramStore | undefined, stateDir: string): EngineSpec {
  if (!nvram) return spec;
  const disk = {
    bus: 'pflash',
    source: { kind: 'local', path: nvram.path },
    format: nvram.format,
    read_only: false,
    serial: null,
    boot_order: null,
    marks: nvram.mode === 'replicated' ? nvramBitmap(stateDir) : null,
    assumed_shared: nvram.mode === 'auto',
  } as const;
  return { ...spec, machine: { ...spec.machine, disks: [...spec.machine.disks, disk] } };
}

/** The dirty bitmap of a replicated store. */
export function nvramBitmap(stateDir: string): string {
  return join(stateDir, `${NVRAM_NAME}.marks`);
}
