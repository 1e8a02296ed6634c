// Runs an internal command that outlives its action. A PID file lets later actions find the process.
import { mkdir, writeFile } from 'node:fs/promises';
import { dirname } from 'node:path';
import { execa } from 'execa';
import type { Environment } from '../common/paths.js';
import { identify } from '../common/process-identity.js';
import { selfCommand } from '../common/self-command.js';

/**
 * @param delay_ms a shell waits this long before it becomes the command, so that the process uses no CPU meanwhile
 * @throws if the PID file cannot be written; the process is then killed
 */
export async function spawnBackground(
  command: string,
  pidFile: string,
  env: Environment,
  delay_ms = 0,
): Promise<void> {
  await mkdir(dirname(pidFile), { recursive: true, mode: 0o700 });
  const delayed = ['/bin/sh', '-c', `sleep ${delay_ms / 1000}; exec "$@"`, 'sh', ...selfCommand()] as const;
  const [program, ...self] = delay_ms > 0 ? delayed : selfCommand();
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
