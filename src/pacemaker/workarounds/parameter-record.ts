// Records parameter values in the run directory, where the supervisor and later actions find them.
//
// Pacemaker does not reload an instance whose last operation was a demote, such as the secondary after a switchover. It only
// restarts the recurring monitors with the new values. A later stop receives the values of the last start or reload.
// The monitors therefore record their values too. Only `recordInitialParameters` throws.
//
// Pacemaker versions: all. Observed with 2.1.5; no later release is known to differ.
import { readFileSync, renameSync, writeFileSync } from 'node:fs';
import type { Environment } from '../../common/paths.js';
import { isRunByPacemaker } from '../environment.js';

/** The latest values, as NUL-separated NAME=VALUE entries like those in /proc/PID/environ. */
const RECORD = 'parameters';
/** The values with which the instance started, in the same format. */
const INITIAL = 'parameters.initial';

export function parameterFile(run_dir: string): string {
  return `${run_dir}/${RECORD}`;
}

function read(path: string): string | undefined {
  try {
    return readFileSync(path, 'utf8');
  } catch {
    return undefined;
  }
}

function write(path: string, content: string): void {
  const temporary = `${path}.${process.pid}`;
  writeFileSync(temporary, content, { mode: 0o600 });
  renameSync(temporary, path);
}

/** The instance name keeps the record from being empty when no parameter is set. */
function format(env: Environment): string {
  return Object.keys(env)
    .filter(
      (name) => /^OCF_(?:RESOURCE_INSTANCE$|RESKEY_(?!CRM_meta_))/.test(name) && env[name] !== undefined,
    )
    .sort()
    .map((name) => `${name}=${env[name] ?? ''}\0`)
    .join('');
}

function parse(record: string): Environment {
  const entries = record.split('\0').slice(0, -1);
  return Object.fromEntries(
    entries.map((entry) => [entry.slice(0, entry.indexOf('=')), entry.slice(entry.indexOf('=') + 1)]),
  );
}

/** Records the parameters of a call from Pacemaker. */
export function recordParameters(run_dir: string, env: Environment): void {
  if (isRunByPacemaker(env)) writeParameters(run_dir, env);
}

/** Records the parameters if they have changed. */
export function writeParameters(run_dir: string, env: Environment): void {
  const current = format(env);
  if (current === read(parameterFile(run_dir))) return;
  try {
    write(parameterFile(run_dir), current);
  } catch {
    // A full /run must not fail the action. The next monitor tries again.
  }
}

export function recordInitialParameters(run_dir: string, env: Environment): void {
  write(`${run_dir}/${INITIAL}`, format(env));
}

/** The parameters with which the instance started, as environment variables. */
export function initialParameters(run_dir: string): Environment | undefined {
  const record = read(`${run_dir}/${INITIAL}`);
  return record === undefined ? undefined : parse(record);
}

/** The recorded parameters, as environment variables. Empty if there is no record. */
export function recordedParameters(run_dir: string): Environment {
  return parse(read(parameterFile(run_dir)) ?? '');
}

/** Replaces the named parameters of a call from Pacemaker with their recorded values. */
export function withRecordedParameters(
  run_dir: string,
  env: Environment,
  names: readonly string[],
): Environment {
  const record = isRunByPacemaker(env) ? recordedParameters(run_dir) : {};
  if (Object.keys(record).length === 0) return env;
  const updated = { ...env };
  for (const name of names) updated[`OCF_RESKEY_${name}`] = record[`OCF_RESKEY_${name}`];
  return updated;
}
