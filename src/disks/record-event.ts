// Adds a completed backup or restore to the history. A failure of that is only a warning.
import { wallClock } from '../common/clock.js';
import { elide, messageOf } from '../common/error.js';
import { limits } from '../common/limits.js';
import { CAUSE_CHARACTERS } from '../history/events.js';
import { recordWhileStopped } from '../history/record.js';
import { askSupervisor } from '../supervisor/client/client.js';
import type { ConfiguredVm } from './configured-vm.js';
import type { Manifest } from './manifest.js';
import type { Reporter } from './reporter.js';

async function orWarn(what: string, recording: Promise<unknown>, report: Reporter): Promise<void> {
  await recording.catch((error: unknown) => {
    report.warn(`the ${what} is complete, but kemari history will not list it: ${messageOf(error)}`);
  });
}

export function recordBackup(
  { paths }: ConfiguredVm,
  directory: string,
  { base }: Manifest,
  report: Reporter,
): Promise<void> {
  const cause = `${base === undefined ? 'full' : 'incremental'}, to ${directory}`;
  const request = { command: 'record-backup', cause } as const;
  return orWarn('backup', askSupervisor(paths.supervisor_socket, request, limits.monitor_ms), report);
}

export function recordRestore(
  { paths, node }: ConfiguredVm,
  directory: string,
  disks: readonly string[],
  report: Reporter,
): Promise<void> {
  const cause = elide(`${disks.join(', ')} from ${directory}`, CAUSE_CHARACTERS);
  return orWarn(
    'restore',
    recordWhileStopped(paths, { kind: 'restore', time_ms: wallClock(), node, cause }),
    report,
  );
}
