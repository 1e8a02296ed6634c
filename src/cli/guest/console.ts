// `kemari console`. The engine's executable relays the bytes and handles the terminal.
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { execa } from 'execa';
import { AgentError } from '../../common/error.js';
import { enginePath, type Environment } from '../../common/paths.js';
import { writeAll } from '../../common/write-all.js';
import { localPrimary, requireLocalGuest } from './local-guest.js';

/** The exit code of `kemari-engine console` when the other end has closed the session. */
const DISCONNECTED = 4;

/** @throws AgentError unless the user ended the session */
export async function attachConsole(name: string, env: Environment): Promise<number> {
  const { paths, engine } = await requireLocalGuest('console', name, env);
  const { resource } = paths;
  const socket = join(paths.run_dir, `console-${engine.qemu_pid}.sock`);
  if (!existsSync(socket))
    throw new AgentError(
      'not-running',
      `${resource} has no console here: check kemari status, and try again`,
    );
  writeAll(2, `Connected to the console of ${resource}. Press Enter for a prompt, and Ctrl-] to leave.\n`);
  const session = await execa(enginePath(env), ['console', '--socket', socket], {
    stdio: 'inherit',
    reject: false,
  });
  writeAll(2, '\n');
  if (!session.failed) return 0;
  if (session.exitCode !== DISCONNECTED)
    throw new AgentError(
      'engine-failed',
      `the console session of ${resource} failed: ${session.shortMessage}`,
    );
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
