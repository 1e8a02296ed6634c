import { join, resolve } from 'node:path';
import { AgentError } from './error.js';

export type Environment = Readonly<Record<string, string | undefined>>;

export interface ResourcePaths {
  readonly resource: string;
  /** 0700; on a tmpfs, so it is empty after a boot. */
  readonly run_dir: string;
  readonly supervisor_socket: string;
  readonly engine_socket: string;
  /** The flock(2) file that allows only one supervisor per resource. */
  readonly lock: string;
  /** Written by `start`, so that a restarted supervisor needs no OCF environment. */
  readonly launch: string;
  /** The PIDs and start times of the supervisor, the engine and QEMU. */
  readonly processes: string;
  readonly spec: string;
  /** Exists while the engine has neither a guest nor a replica. */
  readonly empty_marker: string;
  /** The PID file of a deferred start. It exists before the run directory does. */
  readonly deferred_start: string;
  /** The PID file of a deferred stop. */
  readonly deferred_stop: string;
  /** Why the last start failed. It exists until the next stop or start. */
  readonly start_failure: string;
  /** The number of failed starts since the last successful one. See `actions/repeat-start.ts`. */
  readonly repeated_start: string;
  readonly state_dir: string;
  readonly state: string;
  /** The failover journal. The engine writes this file. It counts only while state.json refers to it. */
  readonly journal: string;
  /** The PID file of `kemari merge-journal`. */
  readonly journal_process: string;
  /** The media that `kemari media` has changed. The engine writes this file. */
  readonly media_record: string;
  readonly log_dir: string;
  readonly log: string;
  readonly engine_log: string;
  readonly console_log: string;
}

export function runRoot(env: Environment): string {
  return env['KEMARI_RUN_DIR'] ?? '/run/kemari';
}

export function stateRoot(env: Environment): string {
  return env['KEMARI_STATE_DIR'] ?? '/var/lib/kemari';
}

export function logRoot(env: Environment): string {
  return env['KEMARI_LOG_DIR'] ?? '/var/log/kemari';
}

/** Whether the name is a safe directory name whose socket paths fit in sun_path (108 bytes, unix(7)). */
export function isValidResourceName(resource: string): boolean {
  return /^[A-Za-z0-9_][A-Za-z0-9_.-]{0,63}$/.test(resource);
}

/** @throws AgentError bad-parameter: the resource name is invalid */
export function pathsOf(resource: string, env: Environment): ResourcePaths {
  if (!isValidResourceName(resource)) {
    throw new AgentError(
      'bad-parameter',
      `the resource name "${resource.slice(0, 80)}" is invalid: use up to 64 letters, digits, "_", "." and "-"`,
    );
  }
  const runDir = `${runRoot(env)}/${resource}`;
  const stateDir = `${stateRoot(env)}/${resource}`;
  const logDir = logRoot(env);
  return {
    resource,
    run_dir: runDir,
    supervisor_socket: `${runDir}/supervisor.sock`,
    engine_socket: `${runDir}/engine.sock`,
    lock: `${runDir}/supervisor.lock`,
    launch: `${runDir}/launch.json`,
    processes: `${runDir}/processes.json`,
    spec: `${runDir}/engine.json`,
    empty_marker: `${runDir}/empty`,
    deferred_start: `${runRoot(env)}/.${resource}.starting`,
    deferred_stop: `${runDir}/deferred-stop`,
    start_failure: `${runRoot(env)}/.${resource}.start-failure`,
    repeated_start: `${runRoot(env)}/.${resource}.repeated-start`,
    state_dir: stateDir,
    state: `${stateDir}/state.json`,
    journal: `${stateDir}/failover.journal`,
    journal_process: `${runRoot(env)}/.${resource}.merging`,
    media_record: `${stateDir}/media.json`,
    log_dir: logDir,
    log: `${logDir}/${resource}.log`,
    engine_log: `${logDir}/${resource}.engine.log`,
    console_log: `${logDir}/${resource}.console`,
  };
}

/** The directory of the engine and the preload library. Defaults to that of the executable or the bundle. */
export function libraryDir(env: Environment): string {
  return resolve(env['KEMARI_LIB_DIR'] ?? __dirname);
}

export function enginePath(env: Environment): string {
  return join(libraryDir(env), 'kemari-engine');
}
