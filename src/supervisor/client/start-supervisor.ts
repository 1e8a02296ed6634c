import { closeSync } from 'node:fs';
import { execa } from 'execa';
import { AgentError } from '../../common/error.js';
import { openLog } from '../../common/open-log.js';
import type { Environment, ResourcePaths } from '../../common/paths.js';
import { selfCommand } from '../../common/self-command.js';

export interface SupervisorChild {
  /** Returns undefined while the process is running. */
  exitCode(): number | undefined;
}

/** The exit code of flock(1) when another process holds the lock. */
export const lockedExitCode = 75;

/**
 * Limits V8's two semi-spaces, which otherwise grow to 16 MiB each and never shrink, and its threads, which each keep their
 * own free memory. A single executable accepts these options only from the environment. They invalidate the code cache, and
 * Node's warning about that would corrupt the JSON log. The supervisor therefore logs warnings itself.
 */
const NODE_SETTINGS = ['NODE_OPTIONS=--max-semi-space-size=1 --v8-pool-size=1', 'NODE_NO_WARNINGS=1'];

/** Drops per-action variables, and variables that slow down Node or change its behaviour. */
function supervisorEnvironment(env: Environment): Record<string, string> {
  const kept: Record<string, string> = {};
  for (const [name, value] of Object.entries(env)) {
    if (value === undefined || /^(OCF_|PCMK_|HA_|NODE_)/.test(name)) continue;
    kept[name] = value;
  }
  return kept;
}

/**
 * The supervisor's command line. flock(1) ensures a single instance. The lock survives exec and is released at exit,
 * so it never becomes stale. The engine runs the same command after a crash of the supervisor.
 */
export function supervisorCommand(paths: ResourcePaths): readonly string[] {
  const lock = ['--nonblock', '--conflict-exit-code', String(lockedExitCode), '--no-fork', paths.lock];
  return ['flock', ...lock, 'env', ...NODE_SETTINGS, ...selfCommand(), 'supervise', paths.run_dir];
}

/**
 * Starts `kemari supervise` in its own session with its own output, so that it outlives the action and the process
 * group that Pacemaker kills on a time-out. @throws AgentError missing-requirement
 */
export async function startSupervisor(paths: ResourcePaths, env: Environment): Promise<SupervisorChild> {
  const [program = '', ...args] = supervisorCommand(paths);
  const log = openLog(paths.log);
  try {
    const child = execa(program, args, {
      detached: true,
      cleanup: false,
      reject: false,
      buffer: false,
      extendEnv: false,
      env: supervisorEnvironment(env),
      stdin: 'ignore',
      // execa's types list the descriptors 3 to 9; any number is handed to spawn as it is.
      stdout: log as 3,
      stderr: log as 3,
    });
    let code: number | undefined;
    void child.then((result) => {
      code = result.exitCode ?? 1;
    });
    if (child.pid === undefined) {
      await child;
      throw new AgentError('missing-requirement', 'flock cannot be run: install util-linux');
    }
    child.unref();
    return { exitCode: () => code };
  } finally {
    closeSync(log);
  }
}
