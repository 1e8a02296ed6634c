// A candidate is one node's data for the first start of a VM: its writable disks, unless disk_mode declares them shared.
import { createHash } from 'node:crypto';
import * as v from 'valibot';
import { AgentError } from '../common/error.js';
import { isEncrypted, nameOfSource, type DiskStorage } from '../domain/disk-source.js';
import { TPM_MODELS, type Vm } from '../domain/vm.js';
import { digestDisk, readDiskFacts } from '../host/disk-facts.js';
import type { ParameterValues } from '../pacemaker/parameters.js';
import { containerOf, locationOf } from './disk-location.js';
import type { EngineSpec } from './engine-spec.js';
import { diskModeOf, isBlank } from './replicated-disks.js';

const candidateDisk = v.object({
  path: v.string(),
  bytes: v.number(),
  modified_ms: v.nullable(v.number()),
  identity: v.nullable(v.string()),
  is_replicated: v.boolean(),
  is_blank: v.boolean(),
  /** The digest of the whole disk. It is computed only if another node may have the same data. */
  digest: v.optional(v.string()),
});
export const candidate = v.array(candidateDisk);
export type CandidateDisk = v.InferOutput<typeof candidateDisk>;
export type Candidate = readonly CandidateDisk[];

export type LocalDisk = DiskStorage & { readonly is_replicated: boolean };

export function localDisksOfDomain({ disks }: Vm, values: Pick<ParameterValues, 'disk_mode'>): LocalDisk[] {
  return disks.flatMap((disk) => {
    const mode = diskModeOf(disk.name, values);
    return disk.read_only || mode === 'shared' ? [] : [{ ...disk, is_replicated: mode === 'replicated' }];
  });
}

/** The device stores have their own rules; see fencing/promotion/device-stores.ts. */
const STORE_BUSES: readonly (string | undefined)[] = ['pflash', ...TPM_MODELS];

export function localDisksOfSpec({ machine }: EngineSpec): LocalDisk[] {
  return machine.disks
    .filter(
      (disk) =>
        !disk.read_only && !STORE_BUSES.includes(disk.bus) && (disk.marks !== null || disk.assumed_shared),
    )
    .map((disk) => ({ ...disk, is_replicated: disk.marks !== null }));
}

/** An encrypted disk is compared by its ciphertext, so that no plain text passes through a temporary file. */
async function digestOf(disk: LocalDisk, bytes: number, signal: AbortSignal): Promise<string> {
  if (!isEncrypted(disk)) return await digestDisk(locationOf(disk), bytes, signal);
  const container = containerOf(disk);
  return await digestDisk(container, (await readDiskFacts(container)).bytes, signal);
}

/** Reads only the metadata and the first MiB of each disk. */
export function inspectCandidate(disks: readonly LocalDisk[]): Promise<Candidate> {
  return Promise.all(
    disks.map(async (disk) => ({
      path: nameOfSource(disk.source),
      ...(await readDiskFacts(locationOf(disk))),
      is_replicated: disk.is_replicated,
      is_blank: await isBlank(disk),
    })),
  );
}

/**
 * Reads every disk with data completely, and adds its digest.
 * @throws AgentError refused: a disk has changed since `inspected`
 */
export async function withDigests(
  disks: readonly LocalDisk[],
  inspected: Candidate,
  signal: AbortSignal,
): Promise<Candidate> {
  const digested = [];
  for (const [index, found] of inspected.entries()) {
    const disk = disks[index];
    const isRead = disk !== undefined && !found.is_blank;
    digested.push(isRead ? { ...found, digest: await digestOf(disk, found.bytes, signal) } : found);
  }
  const current = await inspectCandidate(disks);
  const changed = inspected.find(
    (disk, index) => fingerprintOf([disk]) !== fingerprintOf(current.slice(index, index + 1)),
  );
  if (changed) {
    const remedy = 'stop the program that writes to it';
    throw new AgentError('refused', `${changed.path} changed while Kemari read it: ${remedy}`);
  }
  return digested;
}

/** Changes if a disk is replaced or an image file is modified. It does not depend on disk_mode. */
export function fingerprintOf(disks: Candidate): string {
  const facts = disks.map((disk) => [disk.path, disk.bytes, disk.modified_ms, disk.identity, disk.is_blank]);
  return createHash('sha256').update(JSON.stringify(facts)).digest('hex');
}
