// Locates the device stores: the UEFI variables and the TPM state. The engine treats each as one more disk.
import { join } from 'node:path';
import type { StoreName } from '../common/store-summary.js';
import type { Nvram, Tpm, Vm } from '../domain/vm.js';
import { isLocalFileSystem, isSharedFileSystem, mountContaining } from '../host/mounts.js';
import type { ParameterValues } from '../pacemaker/parameters.js';
import { replicatedDisks, diskModeOf, isAssumedShared } from './replicated-disks.js';
import type { EngineSpec } from './engine-spec.js';

type Store = (Nvram & { readonly name: 'nvram' }) | (Tpm & { readonly name: 'tpm'; readonly format: 'raw' });

/** A store, and how the nodes reach it. `auto`: shared, if the engine can verify that. */
export type DeviceStore = Store & { readonly mode: 'auto' | 'shared' | 'replicated' };

type Storage = Pick<Vm, 'nvram' | 'tpm' | 'disks'>;
type Parameters = Pick<ParameterValues, 'config' | 'disk_mode' | 'boot_elsewhere'>;

/** In the order of the engine's disk numbers. */
export function storesOf({ nvram, tpm }: Pick<Vm, StoreName>): Store[] {
  return [
    ...(nvram ? [{ ...nvram, name: 'nvram' } as const] : []),
    ...(tpm ? [{ ...tpm, name: 'tpm', format: 'raw' } as const] : []),
  ];
}

/**
 * libvirt keeps these files in local directories even if the disks are shared. The location of a file therefore decides its mode,
 * unless `disk_mode` names it.
 * @throws AgentError bad-parameter, missing-requirement
 */
export function locateStores(vm: Storage, values: Parameters): Promise<DeviceStore[]> {
  const locate = async (store: Store): Promise<DeviceStore> => {
    const mode = diskModeOf(store.name, values);
    const isExplicit = typeof values.disk_mode !== 'string' && mode !== 'auto';
    if (isExplicit || isDevice(store.path)) return { ...store, mode };
    return { ...store, mode: (await isOnSharedStorage(store.path, vm, values)) ? 'auto' : 'replicated' };
  };
  return Promise.all(storesOf(vm).map(locate));
}

export function isDevice(path: string): boolean {
  return path.startsWith('/dev/');
}

async function isOnSharedStorage(path: string, vm: Storage, values: Parameters): Promise<boolean> {
  const mount = await mountContaining(path);
  if (isSharedFileSystem(mount.fstype)) return true;
  const copied = replicatedDisks(vm, values);
  for (const { name, source, read_only } of vm.disks) {
    if (read_only || copied.has(name) || source.kind !== 'local') continue;
    // The operator may have forgotten disk_mode=replicated. The copies must still be compared before the first boot.
    if (isAssumedShared(name, values) && isLocalFileSystem(mount.fstype)) continue;
    if ((await mountContaining(source.path)).target === mount.target) return true;
  }
  return false;
}

/** Appends the stores to the engine's disks. */
export function withStores(spec: EngineSpec, stores: readonly DeviceStore[], stateDir: string): EngineSpec {
  const disks = stores.map(
    (store) =>
      ({
        bus: store.name === 'tpm' ? store.model : 'pflash',
        source: { kind: 'local', path: store.path },
        format: store.format,
        read_only: false,
        serial: null,
        boot_order: null,
        marks: store.mode === 'replicated' ? storeBitmap(stateDir, store.name) : null,
        assumed_shared: store.mode === 'auto',
        // A TPM cannot report a write error to the guest.
        ...(store.name === 'tpm' && { error_policy: { stop_on_read: false, stop_on_write: true } }),
      }) as const,
  );
  return { ...spec, machine: { ...spec.machine, disks: [...spec.machine.disks, ...disks] } };
}

/** The dirty bitmap of a replicated store. */
export function storeBitmap(stateDir: string, name: StoreName): string {
  return join(stateDir, `${name}.marks`);
}
