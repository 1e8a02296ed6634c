import { constants } from 'node:fs';
import { access, stat } from 'node:fs/promises';
import { AgentError, messageOf, systemCodeOf } from '../common/error.js';
import { isRaw, type Image } from '../domain/disk-source.js';
import type { Disk, Vm } from '../domain/vm.js';
import { systemBios, videoBios } from '../host/bios.js';
import { installCommand } from '../host/install-hint.js';
import { mountsOf } from '../host/mounts.js';
import { installedEmulator, isExecutable } from '../host/qemu.js';
import type { ParameterValues } from '../pacemaker/parameters.js';
import { replicatedDisks } from './replicated-disks.js';
import { creationCommand } from './disk-location.js';
import { checkScripts } from './scripts.js';
import { checkSecrets } from './secrets.js';
import { STORAGE_DAEMON, qemuOf } from './engine-spec.js';
import { checkNvram } from './store-file.js';
import { checkSyncKey } from './sync-key.js';
import { checkSwtpm } from './tpm-file.js';
import { checkXen } from './xen-support.js';

/** @throws AgentError missing-requirement if this host lacks a file that the VM needs, or the key is not private. */
export async function checkRequirements(vm: Vm, values: ParameterValues): Promise<void> {
  if (vm.xen) await checkXen(vm);
  await checkFiles(vm, values);
  await checkSecrets(vm.disks);
  if (vm.tpm) await checkSwtpm();
  if (values.transport === 'tls') await checkSyncKey(values.key);
}

/**
 * Checks the images, the firmware, QEMU's programs and the scripts. Changes nothing.
 * @throws AgentError missing-requirement
 */
export async function checkFiles(vm: Vm, values: ParameterValues): Promise<void> {
  if (!vm.xen) await checkEmulator(vm);
  for (const cdrom of vm.cdroms) await checkMedium(cdrom);
  const readable = { loader: vm.firmware, kernel: vm.kernel, initrd: vm.initrd };
  for (const [name, file] of Object.entries(readable)) {
    if (file === undefined) continue;
    await access(file, constants.R_OK).catch((error: unknown) => {
      throw new AgentError(
        'missing-requirement',
        `cannot read <${name}> ${file} (${systemCodeOf(error) ?? messageOf(error)}): copy it to this host or correct ${values.config}`,
        { cause: error },
      );
    });
  }
  const copied = replicatedDisks(vm, values);
  for (const disk of vm.disks) {
    await checkDisk(disk, copied.has(disk.name));
    for (const base of disk.backing ?? [])
      await checkDisk({ ...base, name: disk.name, read_only: true }, false);
  }
  if (!vm.disks.every(isRaw) || vm.nvram?.format === 'qcow2') await checkStorageDaemon();
  if (vm.nvram) await checkNvram(vm.nvram);
  if (!vm.xen && vm.firmware === undefined) await checkBios('BIOS', systemBios(), 'bios');
  if (vm.video) await checkBios('video BIOS', videoBios(), 'video_bios');
  await checkScripts('monitor_scripts', values);
  await checkScripts('host_scripts', values);
}

async function checkEmulator(vm: Vm): Promise<void> {
  if (await isExecutable(qemuOf(vm))) return;
  const installed = await installedEmulator();
  const remedy =
    installed === undefined ? `install QEMU (${installCommand('qemu')})` : `set it to ${installed}`;
  throw new AgentError(
    'missing-requirement',
    `<emulator> ${qemuOf(vm)} cannot be run on this host: ${remedy}`,
  );
}

async function checkMedium({ name, medium }: Vm['cdroms'][number]): Promise<void> {
  if (medium === undefined) return;
  try {
    if ((await stat(medium)).isDirectory()) throw new Error('it is a directory');
    await access(medium, constants.R_OK);
  } catch (error) {
    throw new AgentError(
      'missing-requirement',
      `CD-ROM ${name}: cannot read ${medium} (${systemCodeOf(error) ?? messageOf(error)}): copy it here or remove <source>`,
      { cause: error },
    );
  }
}

async function checkStorageDaemon(): Promise<void> {
  await access(STORAGE_DAEMON, constants.X_OK).catch((error: unknown) => {
    throw new AgentError(
      'missing-requirement',
      `${STORAGE_DAEMON} cannot be run (${systemCodeOf(error) ?? messageOf(error)}): install QEMU (${installCommand('storage_daemon')})`,
      { cause: error },
    );
  });
}

/** Explains how to create the storage for a disk replica. */
function howToMake(path: string, image: Image): string {
  if (image.encryption) return 'create it as "Encrypted disks" in docs/storage.md describes';
  if (path.startsWith('/dev/'))
    return `create a zeroed volume of the peer's size (lvcreate, then blkdiscard -z ${path})`;
  const command = isRaw(image) ? `truncate -s 10G ${path}` : creationCommand(image, path, '10G');
  return `create an empty image of the peer's size (${command})`;
}

/** Does not open the disk, because the peer may be writing to it. */
async function checkDisk(
  disk: Image & Pick<Disk, 'name' | 'read_only'>,
  isReplicated: boolean,
): Promise<void> {
  const { name, source, read_only } = disk;
  // The engine checks network sources.
  if (source.kind !== 'local') return;
  const { path } = source;
  const failure = (why: string, cause?: unknown): AgentError =>
    new AgentError('missing-requirement', `disk ${name}: ${path} ${why}`, { cause });
  const found = await stat(path).catch((error: unknown) => {
    throw failure(
      `was not found (${systemCodeOf(error) ?? messageOf(error)}): ${isReplicated ? howToMake(path, disk) : 'attach the shared storage on this host'}`,
      error,
    );
  });
  if (!found.isFile() && !found.isBlockDevice())
    throw failure('is not a file or a block device: correct the path');
  if (found.isFile() && found.size === 0)
    throw failure(
      `is empty: ${isRaw(disk) ? `set its size (truncate -s 10G ${path})` : `create an image (${creationCommand(disk, path, '10G')})`}`,
    );
  await access(path, read_only ? constants.R_OK : constants.R_OK | constants.W_OK).catch((error: unknown) => {
    throw failure(
      `cannot be ${read_only ? 'read' : 'written'} (${systemCodeOf(error) ?? messageOf(error)}): check permissions and mount options`,
      error,
    );
  });
  const [mount] = read_only ? [] : await mountsOf(path, found.isFile());
  if (mount !== undefined)
    throw failure(`is mounted on this host: unmount ${mount} to avoid data corruption`);
}

async function checkBios(what: string, path: string, source: 'bios' | 'video_bios'): Promise<void> {
  await access(path, constants.R_OK).catch((error: unknown) => {
    throw new AgentError(
      'missing-requirement',
      `cannot read the ${what} ${path} (${systemCodeOf(error) ?? messageOf(error)}): run ${installCommand(source)}`,
      { cause: error },
    );
  });
}
