// `kemari backup` and `kemari check-backup`.
import { formatBytes } from '../common/format-bytes.js';
import type { Environment } from '../common/paths.js';
import { printable } from '../common/printable.js';
import { writeAll } from '../common/write-all.js';
import { backUp } from '../disks/backup.js';
import { checkBackup } from '../disks/check-backup.js';
import { checkAllBackups } from '../disks/check-all-backups.js';
import { readConfiguredVm, requireRoot } from '../disks/configured-vm.js';
import { imageOf, type Manifest } from '../disks/manifest.js';
import { absolute } from './directory-argument.js';
import { leavesToPrimary } from './if-primary.js';
import { show, withProgress, withQuietProgress } from './progress.js';
import { parseRate } from './rate-option.js';
import { errorLine } from './report-errors.js';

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
  const { resource, time, verified } = summaryOf(manifest);
  const result = verified ? 'is complete and matches its checksums' : 'is complete, but has no checksums';
  const text = printable(`The backup of ${resource} from ${time} ${result}.`);
  writeAll(1, `${given.json ? JSON.stringify({ directory, resource, time, verified }) : text}\n`);
  return 0;
}

export async function checkAllBackupsCommand(given: Omit<Common, 'resource'>): Promise<number> {
  const root = absolute(given.directory);
  const checks = await withQuietProgress((report, signal) => checkAllBackups(root, signal, report));
  const failures = checks.filter((check) => 'error' in check);
  for (const { directory, error } of failures) show(errorLine(`${directory}: ${error}`));
  const backups = checks.map((check) =>
    'error' in check ? check : { directory: check.directory, ...summaryOf(check.manifest) },
  );
  if (given.json) writeAll(1, `${JSON.stringify({ directory: root, backups })}\n`);
  return failures.length > 0 ? 1 : 0;
}

function summaryOf({ resource, time, disks }: Manifest): {
  resource: string;
  time: string;
  verified: boolean;
} {
  return { resource, time, verified: disks.every(({ checksum }) => checksum !== undefined) };
}
