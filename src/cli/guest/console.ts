// `kemari console`. The engine's executable relays the bytes and handles the terminal.
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { execa } from 'execa';
import { AgentError } from '../../common/error.js';
import { enginePath, type Environment, type ResourcePaths } from '../../common/paths.js';
import { writeAll } from '../../common/write-all.js';
import { localPrimary, requireLocalGuest } from './local-guest.js';

/** The exit code of `kemari-engine console` when the other end has closed the session. */
const DISCONNECTED = 4;

export function consoleSocket({ run_dir }: ResourcePaths, qemu_pid: number | null): string {
  return join(run_dir, `console-${qemu_pid}.sock`);
}

/**
 * Connects this process's output, and its input unless that is `ignored`, to a console socket.
 * @throws AgentError engine-failed
 */
export async function runConsoleSession(
  resource: string,
  socket: string,
  env: Environment,
  input: 'used' | 'ignored' = 'used',
): Promise<'left' | 'disconnected'> {
  const session = await execa(enginePath(env), ['console', '--socket', socket], {
    // The end of the input would end the session, so an unused pipe replaces it.
    stdio: [input === 'used' ? 'inherit' : 'pipe', 'inherit', 'inherit'],
    reject: false,
  });
  if (!session.failed) return 'left';
  if (session.exitCode === DISCONNECTED) return 'disconnected';
  throw new AgentError('engine-failed', `the console session of ${resource} failed: ${session.shortMessage}`);
}

/** @throws AgentError unless the user ended the session */
export async function attachConsole(name: string, env: Environment): Promise<number> {
  const { paths, engine } = await requireLocalGuest('console', name, env);
  const { resource } = paths;
  const socket = consoleSocket(paths, engine.qemu_pid);
  if (!existsSync(socket))
    throw new AgentError(
      'not-running',
      `${resource} has no console here: check kemari status, and try again`,
    );
  writeAll(2, `Connected to the console of ${resource}. Press Enter for a prompt, and Ctrl-] to leave.\n`);
  const ending = await runConsoleSession(resource, socket, env).finally(() => {
    writeAll(2, '\n');
  });
  if (ending === 'left') return 0;
  // On Xen, a reboot replaces QEMU. The status shows the old one until the new one runs.
  if (engine.accel === 'xen' && (await localPrimary(paths)))
    throw new AgentError(
      'not-running',
      `${resource} has rebooted, or another session has its console: connect again`,
    );
  const isStillHere = (await localPrimary(paths))?.qemu_pid === engine.qemu_pid;
  throw new AgentError(
    'not-running',
    isStillHere
      ? `another session has taken over the console of ${resource}`
      : `${resource} no longer runs on this node: find it with kemari status`,
  );
}
