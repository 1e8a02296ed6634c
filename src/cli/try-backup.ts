// `kemari try-backup`.
import { isatty } from 'node:tty';
import type { Environment } from '../common/paths.js';
import { printable } from '../common/printable.js';
import { requireRoot } from '../disks/configured-vm.js';
import type { TrialRequest } from '../trial/prepare.js';
import { runTrial, type RunningTrial } from '../trial/run.js';
import { absolute } from './directory-argument.js';
import { consoleSocket, runConsoleSession } from './guest/console.js';
import { clearProgress, show, withProgress } from './progress.js';

function describe({ backup, paths, folder, namespace, display }: RunningTrial, hasTerminal: boolean): string {
  const lines = [
    `Booted ${paths.resource}, a trial VM with the data of ${backup.resource} from ${backup.time}.`,
    `  disks    ${folder}`,
    `  network  none; its TAP devices are in the namespace ${namespace}`,
    ...(display === undefined ? [] : [`  display  VNC on the socket ${display}`]),
    hasTerminal
      ? 'Connected to its console. Press Enter for a prompt, and Ctrl-] to remove the trial VM.'
      : `Its console output follows. To remove the trial VM, run: kill ${process.pid}`,
  ];
  return lines.map((line) => `${printable(line)}\n`).join('');
}

export async function tryBackupCommand(given: TrialRequest, env: Environment): Promise<number> {
  const request = { ...given, directory: absolute(given.directory), storage: absolute(given.storage) };
  requireRoot('try-backup');
  const hasTerminal = isatty(0);
  const session = (trial: RunningTrial) => {
    clearProgress();
    show(describe(trial, hasTerminal));
    const socket = consoleSocket(trial.paths, trial.qemu_pid);
    return runConsoleSession(trial.paths.resource, socket, env, hasTerminal ? 'used' : 'ignored');
  };
  await withProgress((report, signal) => runTrial(request, { env, signal, report, session }));
  show('\nRemoved the trial VM.\n');
  return 0;
}
