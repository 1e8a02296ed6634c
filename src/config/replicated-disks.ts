import { open } from 'node:fs/promises';
import { AgentError } from '../common/error.js';
import { STORE_NAMES, type StoreName } from '../common/store-summary.js';
import { nameOfSource, type DiskStorage } from '../domain/disk-source.js';
import type { Vm } from '../domain/vm.js';
import { readRange } from '../host/disk-facts.js';
import { isUnwritten } from '../host/images.js';
import type { ParameterValues } from '../pacemaker/parameters.js';
import { containerOf, locationOf } from './disk-location.js';

/**
 * Names of the writable disks that are replicated. The device stores do not count as disks here; see device-store.ts.
 * @throws AgentError bad-parameter
 */
export function replicatedDisks(
  { disks, ...stores }: Pick<Vm, 'disks'> & Partial<Pick<Vm, StoreName>>,
  { config, disk_mode, boot_elsewhere }: Pick<ParameterValues, 'config' | 'disk_mode' | 'boot_elsewhere'>,
): ReadonlySet<string> {
  const named = typeof disk_mode === 'string' ? [] : [...disk_mode.keys()];
  const known = [...disks.map(({ name }) => name), ...STORE_NAMES.filter((name) => stores[name])];
  const unknown = named.find((name) => !known.includes(name));
  if (unknown !== undefined) {
    const names = known.join(', ');
    throw new AgentError(
      'bad-parameter',
      `parameter disk_mode names ${unknown}, and ${config} has ${names === '' ? 'no disk' : names}: remove it`,
    );
  }
  const copied = disks.filter(
    ({ name, read_only }) => !read_only && diskModeOf(name, { disk_mode }) === 'replicated',
  );
  if (boot_elsewhere && copied[0])
    throw new AgentError(
      'bad-parameter',
      `boot_elsewhere=true would boot the guest from an old copy of ${copied[0].name}: remove it, or let the nodes share that disk (disk_mode)`,
    );
  return new Set(copied.map(({ name }) => name));
}

export function diskModeOf(
  name: string,
  { disk_mode }: Pick<ParameterValues, 'disk_mode'>,
): 'auto' | 'shared' | 'replicated' {
  return typeof disk_mode === 'string' ? disk_mode : (disk_mode.get(name) ?? 'auto');
}

/** Whether the disk is shared only by default, so that the engine must verify it. */
export function isAssumedShared(name: string, { disk_mode }: Pick<ParameterValues, 'disk_mode'>): boolean {
  return diskModeOf(name, { disk_mode }) === 'auto';
}

/** Locations of the writable disks that are shared. */
export function sharedDisks({ disks }: Pick<Vm, 'disks'>, copied: ReadonlySet<string>): string[] {
  const shared = disks.filter(({ name, read_only }) => !read_only && !copied.has(name));
  return shared.map(({ source }) => nameOfSource(source));
}

/** Every partition table, file system and volume has metadata within this many bytes of the start. */
const BEGINNING_BYTES = 1 << 20;

/** The state of this node's replicated disks. `blank`: none of them has ever been written. */
export type DiskReplicaState = 'none' | 'blank' | 'written';

export async function inspectDiskReplicas(
  { disks }: Pick<Vm, 'disks'>,
  copied: ReadonlySet<string>,
): Promise<DiskReplicaState> {
  const copies = disks.filter(({ name }) => copied.has(name));
  if (copies.length === 0) return 'none';
  return (await Promise.all(copies.map(isBlank))).every(Boolean) ? 'blank' : 'written';
}

/** The offset of the ciphertext in a raw LUKS1 image. The header stores it in sectors, at byte 104. */
async function payloadOffset(disk: DiskStorage): Promise<number> {
  const header = await readRange(containerOf(disk), 0, 512);
  if (header.toString('latin1', 0, 8) === 'LUKS\xba\xbe\x00\x01') return header.readUInt32BE(104) * 512;
  throw new AgentError(
    'missing-requirement',
    `${nameOfSource(disk.source)} has no LUKS1 header: see "Encrypted disks" in docs/storage.md`,
  );
}

/** A LUKS payload that was never written decrypts to random data, so its ciphertext decides. */
export async function isBlank(disk: DiskStorage): Promise<boolean> {
  const { source, format, encryption } = disk;
  if (format !== 'raw' || (source.kind === 'nbd' && !encryption))
    return isUnwritten(locationOf(disk), BEGINNING_BYTES);
  if (source.kind !== 'local' || encryption) {
    const offset = encryption ? await payloadOffset(disk) : 0;
    return (await readRange(containerOf(disk), offset, BEGINNING_BYTES)).every((byte) => byte === 0);
  }
  const file = await open(source.path);
  try {
    const { buffer, bytesRead } = await file.read(new Uint8Array(BEGINNING_BYTES), 0, BEGINNING_BYTES, 0);
    return buffer.subarray(0, bytesRead).every((byte) => byte === 0);
  } finally {
    await file.close();
  }
}
