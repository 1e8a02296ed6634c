// Tracks parameter changes for which Pacemaker schedules no reload.
//
// Pacemaker does not reload an instance whose last operation was a demote, such as the secondary after a switchover. It only
// restarts the recurring monitors with the new values. A later stop receives the values of the last start or reload.
// The agent therefore records the latest values in the run directory, for promote and stop. No function here throws.
import { existsSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import type { Environment } from '../common/paths.js';
import { isRunByPacemaker } from './environment.js';

/** NUL-separated NAME=VALUE entries, as in /proc/PID/environ. */
const RECORD = 'parameters';
const RELOAD_PENDING = 'reload-pending';

function readRecord(run_dir: string): string {
  try {
    return readFileSync(`${run_dir}/${RECORD}`, 'utf8');
  } catch {
    return '';
  }
}

/** Records the parameters of a call from Pacemaker. If they have changed, a reload becomes pending. */
export function recordParameters(run_dir: string, env: Environment): void {
  if (!isRunByPacemaker(env)) return;
  const current = Object.keys(env)
    .filter((name) => name.startsWith('OCF_RESKEY_') && !name.startsWith('OCF_RESKEY_CRM_meta_'))
    .sort()
    .map((name) => `${name}=${env[name] ?? ''}\0`)
    .join('');
  const previous = readRecord(run_dir);
  if (current === previous) return;
  try {
    if (previous !== '') writeFileSync(`${run_dir}/${RELOAD_PENDING}`, '', { mode: 0o600 });
    writeFileSync(`${run_dir}/${RECORD}`, current, { mode: 0o600 });
  } catch {
    // A full /run must not fail the action. The next monitor tries again.
  }
}

export function isReloadPending(run_dir: string): boolean {
  return existsSync(`${run_dir}/${RELOAD_PENDING}`);
}

export function clearPendingReload(run_dir: string): void {
  try {
    rmSync(`${run_dir}/${RELOAD_PENDING}`, { force: true });
  } catch {
    // The next promote repeats the reload, which is harmless.
  }
}

/** The recorded parameters, as environment variables. */
export function recordedParameters(run_dir: string): Environment {
  const entries = readRecord(run_dir).split('\0').slice(0, -1);
  return Object.fromEntries(
    entries.map((entry) => [entry.slice(0, entry.indexOf('=')), entry.slice(entry.indexOf('=') + 1)]),
  );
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
