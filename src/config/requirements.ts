import { constants } from 'node:fs';
import { access, stat } from 'node:fs/promises';
import { AgentError, messageOf, systemCodeOf } from '../common/error.js';
import type { ResourcePaths } from '../common/paths.js';
import { isRaw, type Image } from '../domain/disk-source.js';
import type { Disk, Vm } from '../domain/vm.js';
import { systemBios, videoBios } from '../host/bios.js';
import { installCommand } from '../host/install-hint.js';
import { mountsOf } from '../host/mounts.js';
import { installedEmulator, isExecutable } from '../host/qemu.js';
import { lacksDirectIo, NO_DIRECT_IO } from '../host/direct-io.js';
import type { ParameterValues } from '../pacemaker/parameters.js';
import { requiredDrive } from './boot-medium.js';
import { requireJournalStaysUsable } from './journal-obstacle.js';
import { replicatedDisks } from './replicated-disks.js';
import { checkScripts } from './scripts.js';
import { checkSecrets } from './secrets.js';
import { STORAGE_DAEMON, qemuOf } from './engine-spec.js';
import { checkNvram, checkTpmFile } from './store-file.js';
import { checkSyncKey } from './sync-key.js';
import { checkSwtpm } from './tpm-file.js';
import { checkXen } from './xen-support.js';

type StatePath = Pick<ResourcePaths, 'state'>;

/** Whether an instance has started on this node before, so that its files have existed. An unreadable state counts. */
export async function hasRunHere({ state }: StatePath): Promise<boolean> {
  return await access(state).then(
    () => true,
    (error: unknown) => systemCodeOf(error) !== 'ENOENT',
  );
}

/**
 * Checks everything of the VM that a start needs on this host. Changes nothing.
 * @param paths absent if the resource does not exist yet
 * @throws AgentError missing-requirement if this host lacks a file that the VM needs, or the key is not private.
 */
export async function checkRequirements(vm: Vm, values: ParameterValues, paths?: StatePath): Promise<void> {
  requireJournalStaysUsable(values);
  if (vm.xen) await checkXen(vm);
  await checkFiles(vm, values, paths);
  await checkSecrets(vm.disks);
  if (vm.tpm) await checkSwtpm();
  if (vm.tpm) await checkTpmFile(vm.tpm);
  if (values.transport === 'tls') await checkSyncKey(values.key);
}

/**
 * Checks the images, the firmware, QEMU's programs and the scripts. Changes nothing.
 * @throws AgentError missing-requirement
 */
export async function checkFiles(vm: Vm, values: ParameterValues, paths?: StatePath): Promise<void> {
  if (!vm.xen) await checkEmulator(vm);
  await checkBootMedium(vm);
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
  const isKnown = paths !== undefined && (await hasRunHere(paths));
  for (const disk of vm.disks) {
    await checkDisk(disk, isKnown ? 'known' : copied.has(disk.name) ? 'replicated' : 'shared');
    for (const base of disk.backing ?? [])
      await checkDisk({ ...base, name: disk.name, read_only: true }, isKnown ? 'known' : 'shared');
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

/** The engine leaves any other drive empty if its image is missing. */
async function checkBootMedium(vm: Vm): Promise<void> {
  const { name = '', medium } = requiredDrive(vm) ?? {};
  if (medium === undefined) return;
  try {
    if ((await stat(medium)).isDirectory()) throw new Error('it is a directory');
    await access(medium, constants.R_OK);
  } catch (error) {
    throw new AgentError(
      'missing-requirement',
      `CD-ROM ${name}: cannot read ${medium} (${systemCodeOf(error) ?? messageOf(error)}): copy it here, or boot from a disk`,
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

/** `known`: the disk may have the guest's newest data, so no remedy may create a blank one. The other kinds are new here. */
type DiskKind = 'known' | 'replicated' | 'shared';

const CHECK_MOUNT = 'check that its storage is mounted; see docs/troubleshooting.md';

/** The remedy names no command, because a new node does not know the size of the disk. */
function remedyForMissing(kind: DiskKind, { encryption }: Image): string {
  if (kind === 'known') return CHECK_MOUNT;
  if (kind === 'shared') return 'attach the shared storage on this host';
  return encryption
    ? 'create it as "Encrypted disks" in docs/storage.md describes'
    : `create a blank disk of the peer's size; see "Replicated disks" in docs/storage.md`;
}

/** Does not read or lock the disk, because the peer may be writing to it. */
async function checkDisk(disk: Image & Pick<Disk, 'name' | 'read_only'>, kind: DiskKind): Promise<void> {
  const { name, source, read_only } = disk;
  // The engine checks network sources.
  if (source.kind !== 'local') return;
  const { path } = source;
  const failure = (why: string, cause?: unknown): AgentError =>
    new AgentError('missing-requirement', `disk ${name}: ${path} ${why}`, { cause });
  const found = await stat(path).catch((error: unknown) => {
    throw failure(
      `was not found (${systemCodeOf(error) ?? messageOf(error)}): ${remedyForMissing(kind, disk)}`,
      error,
    );
  });
  if (!found.isFile() && !found.isBlockDevice())
    throw failure('is not a file or a block device: correct the path');
  if (found.isFile() && found.size === 0)
    throw failure(
      `is empty: ${kind === 'shared' ? "copy the guest's image there, or create one with qemu-img" : remedyForMissing(kind, disk)}`,
    );
  await access(path, read_only ? constants.R_OK : constants.R_OK | constants.W_OK).catch((error: unknown) => {
    throw failure(
      `cannot be ${read_only ? 'read' : 'written'} (${systemCodeOf(error) ?? messageOf(error)}): check permissions and mount options`,
      error,
    );
  });
  if (found.isFile() && (await lacksDirectIo(path))) throw failure(NO_DIRECT_IO);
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
