// `kemari backup` and `kemari check-backup`.
import { formatBytes } from '../common/format-bytes.js';
import type { Environment } from '../common/paths.js';
import { printable } from '../common/printable.js';
import { writeAll } from '../common/write-all.js';
import { backUp } from '../disks/backup.js';
import { checkBackup } from '../disks/check-backup.js';
import { readConfiguredVm, requireRoot } from '../disks/configured-vm.js';
import { imageOf } from '../disks/manifest.js';
import { absolute } from './directory-argument.js';
import { leavesToPrimary } from './if-primary.js';
import { withProgress } from './progress.js';
import { parseRate } from './rate-option.js';

interface Common {
  readonly resource: string;
  readonly directory: string;
  readonly json: boolean;
}

export async function backupCommand(
  given: Common & {
    readonly rate: readonly string[];
    readonly if_primary: boolean;
    readonly freeze: boolean;
    readonly incremental: boolean;
    readonly base: string | undefined;
  },
  env: Environment,
): Promise<number> {
  const [directory, bytes_per_s] = [absolute(given.directory), parseRate(given.rate)];
  const base = given.base === undefined ? undefined : absolute(given.base);
  const incremental = given.incremental || base !== undefined;
  requireRoot('backup');
  if (await leavesToPrimary(given, env)) return 0;
  const vm = await readConfiguredVm(given.resource, env);
  const manifest = await withProgress((report, signal) =>
    backUp(vm, { directory, bytes_per_s, freeze: given.freeze, incremental, base, signal }, report),
  );
  const { resource, time, checkpoint, frozen_file_systems: frozen, disks } = manifest;
  const lines = [
    `Backed up ${resource} to ${directory}`,
    `  time         ${time} (${checkpoint === null ? 'unprotected' : `checkpoint ${checkpoint}`})`,
    `  consistency  ${frozen > 0 ? `${frozen} frozen file system${frozen > 1 ? 's' : ''}` : 'as after a power failure'}`,
    ...(manifest.base === undefined ? [] : [`  base         ${manifest.base}`]),
    ...disks.map((disk) => {
      const changes = disk.overlay ? `${formatBytes(disk.overlay.file_bytes)} of changes to ` : '';
      return `  ${imageOf('', disk).padEnd(11)}  ${changes}${formatBytes(disk.bytes)}`;
    }),
  ];
  writeAll(1, `${given.json ? JSON.stringify({ directory, ...manifest }) : lines.join('\n')}\n`);
  return 0;
}

export async function checkBackupCommand(given: Omit<Common, 'resource'>): Promise<number> {
  const directory = absolute(given.directory);
  const manifest = await withProgress((report, signal) => checkBackup(directory, signal, report));
  const { resource, time } = manifest;
  const verified = manifest.disks.every(({ checksum }) => checksum !== undefined);
  const result = verified ? 'is complete and matches its checksums' : 'is complete, but has no checksums';
  const text = printable(`The backup of ${resource} from ${time} ${result}.`);
  writeAll(1, `${given.json ? JSON.stringify({ directory, resource, time, verified }) : text}\n`);
  return 0;
}
