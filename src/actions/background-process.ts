// Runs an internal command that outlives its action. A PID file lets later actions find the process.
import { mkdir, readFile, writeFile } from 'node:fs/promises';
import { dirname } from 'node:path';
import { execa } from 'execa';
import * as v from 'valibot';
import type { Environment } from '../common/paths.js';
import { identify, isAlive, type ProcessIdentity } from '../common/process-identity.js';
import { selfCommand } from '../common/self-command.js';

const pidFileContents = v.pipe(
  v.string(),
  v.parseJson(),
  v.object({ pid: v.number(), start_time: v.number() }),
);

/** @throws if the PID file cannot be written; the process is then killed */
export async function spawnBackground(command: string, pidFile: string, env: Environment): Promise<void> {
  await mkdir(dirname(pidFile), { recursive: true, mode: 0o700 });
  const [program, ...self] = selfCommand();
  // Use a new session and no inherited pipes. Otherwise Pacemaker would wait for the child.
  const child = execa(program, [...self, command], {
    env,
    extendEnv: false,
    detached: true,
    cleanup: false,
    stdio: 'ignore',
    reject: false,
  });
  child.unref();
  try {
    await writeFile(pidFile, JSON.stringify(identify(child.pid ?? 0) ?? null), { mode: 0o600 });
  } catch (error) {
    child.kill('SIGKILL');
    throw error;
  }
}

/** Returns the process of the PID file in a list, or an empty list if it has exited. */
export async function findBackground(pidFile: string): Promise<readonly ProcessIdentity[]> {
  const found = v.safeParse(pidFileContents, await readFile(pidFile, 'utf8').catch(() => ''));
  return found.success && isAlive(found.output) ? [found.output] : [];
}
