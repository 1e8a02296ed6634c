import { AgentError, messageOf } from '../common/error.js';
import { isEncrypted } from '../domain/disk-source.js';
import { mountContaining } from '../host/mounts.js';
import { readSpec } from '../state/launch.js';
import { pendingChanges } from '../state/pending-changes.js';
import { askSupervisor } from '../supervisor/client/client.js';
import { FREEZE_TIMES } from '../supervisor/freeze/file-system-freeze.js';
import { BackupDirectory } from './backup-directory.js';
import { readXmlForBackup } from './backup-xml.js';
import { checkBackupStorage, imageFileOf } from './check-storage.js';
import { sha256 } from './checksum.js';
import { engineOf, type ConfiguredVm } from './configured-vm.js';
import { copyDisks } from './copy-process.js';
import { withOverlays, type Overlay } from './incremental.js';
import type { Manifest } from './manifest.js';
import { requirePrimary } from './node-states.js';
import { recordBackup } from './record-event.js';
import type { Reporter } from './reporter.js';
import { diskSocketOf, requireSameDisks } from './running-vm.js';

export interface BackupOptions {
  /** An absolute path. */
  readonly directory: string;
  /** 0 means no limit. */
  readonly bytes_per_s: number;
  readonly freeze: boolean;
  /** Store only the changes since an earlier backup. */
  readonly incremental: boolean;
  /** The absolute path of that backup. By default, it is the newest usable one beside `directory`. */
  readonly base: string | undefined;
  /** See `Manifest`. */
  readonly sequence?: number;
  readonly signal: AbortSignal;
}

/** Covers the supervisor's own timeouts. */
const SUPERVISOR_MS = 2 * FREEZE_TIMES.command_ms;

/** Copies the disks of the running guest at one point in time. @throws AgentError; nothing is left behind */
export async function backUp(vm: ConfiguredVm, options: BackupOptions, report: Reporter): Promise<Manifest> {
  const { paths, node, values, disks } = vm;
  if (disks.length === 0) throw new AgentError('refused', `${paths.resource} has no disks to back up`);
  await requirePrimary(vm);
  await requireSameDisks(vm);
  await checkBackupStorage(options.directory);
  const pending = await pendingChanges(paths);
  if (pending.length > 0)
    report.warn(
      `the backup gets ${values.config}, which differs from the running guest: ${pending.join(', ')}`,
    );
  for (const { name } of disks.filter(isEncrypted))
    report.warn(
      `${name} is encrypted, but its backup is not: keep ${options.directory} on encrypted storage`,
    );
  const socket = await diskSocketOf(paths);
  const freezes = options.freeze && (await readSpec(paths)).machine.guest_agent !== undefined;
  const ask = (command: 'freeze' | 'thaw') =>
    askSupervisor(paths.supervisor_socket, { command }, SUPERVISOR_MS);
  const notFrozen = (why: string) => {
    report.warn(`the backup is only crash-consistent: ${why}`);
    return 0;
  };
  const point = { time: '', checkpoint: null as number | null, frozen_file_systems: 0 };
  const lease = { isHeld: false };

  const names = disks.map(({ name }) => name);
  const [xml, mounts] = [await readXmlForBackup(values.config), await mountsOfImages(vm)];
  const directory = await BackupDirectory.create(options.directory, names, xml);
  let ids: readonly string[] = [];
  const copy = (overlays: readonly Overlay[]) =>
    copyDisks({
      engine: engineOf(vm),
      socket,
      images: directory.partialImages,
      overlays,
      bytes_per_s: options.bytes_per_s,
      signal: options.signal,
      onProgress: (done, total) => {
        report.progress('Copying', done, total);
      },
      async beforeCapture() {
        if (!freezes) return;
        try {
          point.frozen_file_systems = Number((await ask('freeze'))['count']);
          lease.isHeld = true;
        } catch (error) {
          notFrozen(messageOf(error));
        }
      },
      async afterCapture(checkpoint, captured) {
        ids = captured;
        Object.assign(point, { time: new Date().toISOString(), checkpoint });
        if (!lease.isHeld) return;
        lease.isHeld = false;
        const reply = await ask('thaw').catch(() => undefined);
        if (reply?.['was_frozen'] !== true)
          point.frozen_file_systems = notFrozen('the file systems were thawed before the copy was complete');
      },
    });
  try {
    if (options.incremental)
      await withOverlays({ vm, socket, target: directory, base: options.base }, report, copy);
    else await copy([]);
    const details = { resource: paths.resource, vm_uuid: vm.vm.uuid, node, ...point };
    const manifest = await directory.complete(
      { ...details, sequence: options.sequence, domain_sha256: sha256(xml) },
      new Map(names.map((name, disk) => [name, { mount: mounts.get(name), id: ids[disk] }])),
      options.signal,
      report,
    );
    await recordBackup(vm, options.directory, manifest, report);
    return manifest;
  } catch (error) {
    // If this request fails, the supervisor of the primary thaws the guest by itself.
    if (lease.isHeld) await ask('thaw').catch(() => undefined);
    await directory.discard();
    if (!(error instanceof AgentError)) throw error;
    throw new AgentError(error.code, `backup of ${paths.resource} failed: ${error.message}`, {
      cause: error,
    });
  }
}

/** A restore compares these mount points with the current ones before it creates a missing image. */
async function mountsOfImages({ disks }: ConfiguredVm): Promise<ReadonlyMap<string, string>> {
  const mounts = new Map<string, string>();
  for (const disk of disks) {
    const file = imageFileOf(disk);
    const mount = file === undefined ? undefined : await mountContaining(file).catch(() => undefined);
    if (mount) mounts.set(disk.name, mount.target);
  }
  return mounts;
}
