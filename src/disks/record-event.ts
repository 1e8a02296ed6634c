// Adds a completed backup or restore to the history. A failure of that is only a warning.
import { wallClock } from '../common/clock.js';
import { AgentError, elide, messageOf } from '../common/error.js';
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
  { paths, node }: ConfiguredVm,
  directory: string,
  { base }: Manifest,
  report: Reporter,
): Promise<void> {
  const cause = elide(`${base === undefined ? 'full' : 'incremental'}, to ${directory}`, CAUSE_CHARACTERS);
  const asked = askSupervisor(
    paths.supervisor_socket,
    { command: 'record-backup', cause },
    limits.monitor_ms,
  );
  // The checksums need no instance, so a backup can outlast it.
  const recorded = asked.catch((error: unknown) => {
    if (!(error instanceof AgentError) || error.code !== 'not-running') throw error;
    return recordWhileStopped(paths, { kind: 'backup', time_ms: wallClock(), node, cause });
  });
  return orWarn('backup', recorded, report);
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
