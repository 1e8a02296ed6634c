// Adds a backup to a VM's directory, and then deletes the expired chains.
import { readdir } from 'node:fs/promises';
import { join } from 'node:path';
import { wallClock } from '../../common/clock.js';
import { AgentError, messageOf } from '../../common/error.js';
import type { Manifest } from '../manifest.js';
import { deleteChain, removeLeftovers, whileUnfinished } from './delete-backups.js';
import { listBackups } from './list-backups.js';
import { expiredChains, planNextBackup, type NextBackup } from './retention.js';

export interface Rotation {
  /** The VM's directory, without symbolic links. The caller holds its lock. */
  readonly parent: string;
  readonly vm_uuid: string;
  /** Infinity keeps all backups. */
  readonly keep_days: number;
  backUp(directory: string, next: NextBackup): Promise<Manifest>;
}

export interface Rotated {
  readonly directory: string;
  readonly manifest: Manifest;
  readonly deleted: readonly string[];
}

/** @throws the error of the backup, after which no backup is deleted; AgentError refused if the deletion fails */
export async function rotate(rotation: Rotation): Promise<Rotated> {
  const { parent, vm_uuid, keep_days } = rotation;
  await removeLeftovers(parent, vm_uuid);
  const next = planNextBackup((await listBackups(parent, vm_uuid)).backups, wallClock(), keep_days);
  const name = unusedName(await readdir(parent), wallClock());
  const directory = join(parent, name);
  const manifest = await whileUnfinished(parent, name, () => rotation.backUp(directory, next));
  try {
    return { directory, manifest, deleted: keep_days === Infinity ? [] : await deleteExpired(rotation) };
  } catch (error) {
    const message = `${directory} is complete, but the deletion of old backups failed: ${messageOf(error)}`;
    throw new AgentError('refused', message, { cause: error });
  }
}

/** For example `2027-01-03T023000Z`. SMB forbids colons, and QEMU takes them for the end of a protocol name. */
function unusedName(used: readonly string[], now_ms: number): string {
  const time = new Date(now_ms).toISOString().replace(/:|\.\d+/g, '');
  let name = time;
  for (let count = 2; used.includes(name); count += 1) name = `${time}-${count}`;
  return name;
}

async function deleteExpired({ parent, vm_uuid, keep_days }: Rotation): Promise<string[]> {
  const { backups, unreadable } = await listBackups(parent, vm_uuid);
  if (unreadable.length > 0)
    throw new Error(`${unreadable.join('; ')}; repair that backup, or move it out of ${parent}`);
  const chains = expiredChains(backups, wallClock(), keep_days);
  for (const chain of chains) await deleteChain(chain);
  return chains.flat();
}
