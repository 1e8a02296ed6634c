// Prepares the qcow2 overlays of an incremental backup.
import { mkdtemp, realpath, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { basename, join, relative } from 'node:path';
import { readSpec } from '../state/launch.js';
import { closeBase, selectBase, type Base } from './backup-base.js';
import { blockOptionsOf } from './backup-chain.js';
import type { BackupDirectory } from './backup-directory.js';
import { readChangeRecord } from './change-record.js';
import type { ConfiguredVm } from './configured-vm.js';
import type { Reporter } from './reporter.js';

/** An argument of `kemari-engine backup`; see native/src/backup/overlay.rs. */
export interface Overlay {
  readonly disk: number;
  readonly base_id: string;
  readonly backing: object;
  readonly storage_daemon: string;
  readonly preload: string;
  readonly folder: string;
}

export interface IncrementalJob {
  readonly vm: ConfiguredVm;
  readonly socket: string;
  readonly target: BackupDirectory;
  /** The backup that the user has named. */
  readonly base: string | undefined;
}

/** Creates an overlay for each disk that has a usable base, and keeps the bases open while `copy` runs. @throws AgentError */
export async function withOverlays(
  job: IncrementalJob,
  report: Reporter,
  copy: (overlays: readonly Overlay[]) => Promise<void>,
): Promise<void> {
  const { vm, target } = job;
  const { ids, sizes } = await readChangeRecord(job.socket);
  const recorded = new Map(vm.disks.map(({ name }, disk) => [name, ids[disk] ?? []]));
  const query = { vm_uuid: vm.vm.uuid, directory: target.path, base: job.base, recorded };
  const base = await selectBase(query, report);
  let folder: string | undefined;
  try {
    folder = await mkdtemp(join(tmpdir(), 'kemari-'));
    await copy(base ? await createOverlays(job, base, sizes, folder) : []);
  } finally {
    await closeBase(base);
    if (folder !== undefined) await rm(folder, { recursive: true, force: true });
  }
}

async function createOverlays(
  { vm, target }: IncrementalJob,
  base: Base,
  sizes: readonly number[],
  folder: string,
): Promise<Overlay[]> {
  const { machine, preload } = await readSpec(vm.paths);
  const { storage_daemon } = machine;
  const directory = relative(await realpath(target.path), base.directory);
  const overlays = [];
  for (const [disk, { name }] of vm.disks.entries()) {
    const [chain, bytes] = [base.chains.get(name), sizes[disk]];
    const base_id = chain?.[0].entry.id;
    if (!chain || base_id === undefined || bytes === undefined) continue;
    const [file, format] = [basename(chain[0].file.path), chain.length > 1 ? 'qcow2' : 'raw'] as const;
    await target.createOverlay(name, bytes, { directory, file, format, id: base_id });
    overlays.push({ disk, base_id, backing: blockOptionsOf(chain), storage_daemon, preload, folder });
  }
  return overlays;
}
