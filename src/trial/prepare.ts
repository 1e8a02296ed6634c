// Makes the machine and the disks of a trial VM from a backup.
import { randomUUID } from 'node:crypto';
import { join } from 'node:path';
import { AgentError } from '../common/error.js';
import { checkFiles } from '../config/requirements.js';
import { checkSwtpm } from '../config/tpm-file.js';
import { storesOf } from '../config/device-store.js';
import { clusterMountPoints } from '../disks/check-storage.js';
import type { NamedDisk } from '../disks/configured-vm.js';
import { DOMAIN_FILE } from '../disks/manifest.js';
import type { Reporter } from '../disks/reporter.js';
import { namesOf } from '../disks/select-disks.js';
import type { StoredBackup } from '../disks/stored-backup.js';
import { createMissingImage, writeImages } from '../disks/write-image.js';
import type { Vm } from '../domain/vm.js';
import { mountPoints, resolveMountPoints, resolvePath } from '../host/mounts.js';
import { hostProbes } from '../host/probes.js';
import { availableMemoryMib, freeBytes } from '../host/resources.js';
import { cib } from '../pacemaker/tools.js';
import { randomMacAddress } from '../resolve/identity.js';
import { whyMemoryIsShort, whyStorageIsUnfit } from './decide-host.js';
import { trialParameters } from './engine.js';
import { trialImage, trialMachine } from './machine.js';
import { readBackupDomain } from './read-domain.js';

export interface TrialRequest {
  /** The backup. Like `storage`, it is an absolute path. */
  readonly directory: string;
  /** The parent of the directory that holds the trial VM's disks. */
  readonly storage: string;
  readonly keep_macs: boolean;
}

/** Changes nothing. @throws AgentError refused */
export async function checkTrialStorage(
  { directory, storage }: TrialRequest,
  disk_bytes: number,
): Promise<void> {
  // A host whose cluster is stopped has no Filesystem resource to unmount.
  const configured = await cib().then(clusterMountPoints, () => []);
  const reason = whyStorageIsUnfit({
    storage: await resolvePath(storage),
    backup: await resolvePath(directory),
    cluster_mounts: await resolveMountPoints(configured, await mountPoints('kernel')),
    free_bytes: await freeBytes(storage),
    disk_bytes,
  });
  if (reason !== undefined) throw new AgentError('refused', reason);
}

async function checkMemory({ memory_mib }: Vm): Promise<void> {
  const reason = whyMemoryIsShort(memory_mib, await availableMemoryMib());
  if (reason !== undefined) throw new AgentError('refused', reason);
}

/** Fills `folder` with verified copies of the backup's disks. The result does not depend on the backup. @throws AgentError */
export async function prepareTrial(
  backup: StoredBackup,
  { directory, keep_macs }: TrialRequest,
  folder: string,
  signal: AbortSignal,
  report: Reporter,
): Promise<Vm> {
  const original = await readBackupDomain(directory, backup.xml, hostProbes());
  const stored = namesOf(backup.manifest.disks);
  const macs = keep_macs ? [] : original.interfaces.map(randomMacAddress);
  const identity = { name: `trial-${process.pid}`, uuid: randomUUID(), macs };
  const vm = trialMachine(original, identity, stored, folder);
  const wanted = namesOf([...original.disks, ...storesOf(original)]);
  for (const name of wanted.filter((one) => !stored.includes(one)))
    report.warn(`the backup has no image of ${name}, so the trial VM starts without its data`);
  const names = wanted.filter((name) => stored.includes(name));
  const targets = [];
  for (const name of names) {
    const source = { kind: 'local', path: trialImage(folder, name) } as const;
    const disk: NamedDisk = { name, source, format: 'raw', read_only: false, is_replicated: false };
    const image = backup.image(name);
    targets.push({ ...disk, image, is_new: await createMissingImage(disk, image.bytes) });
  }
  await checkFiles(vm, { ...trialParameters(), config: join(directory, DOMAIN_FILE) });
  if (vm.tpm) await checkSwtpm();
  // The copy can take hours, so the memory is checked before and after it.
  await checkMemory(vm);
  await backup.verify(names, signal, report);
  await writeImages(targets, signal, (done, total) => {
    report.progress('Copying', done, total);
  });
  await checkMemory(vm);
  return vm;
}
