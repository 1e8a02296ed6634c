// Appends an action's entries to the resource's log, in the supervisor's format.
import { closeSync } from 'node:fs';
import pino, { type Logger } from 'pino';
import { messageOf } from '../common/error.js';
import { openLog } from '../common/open-log.js';
import type { ResourcePaths } from '../common/paths.js';
import type { Finding } from '../domain/finding.js';
import type { ParameterValues } from '../pacemaker/parameters.js';

function withLog(paths: ResourcePaths, level: string, write: (log: Logger) => void): void {
  const descriptor = openLog(paths.log);
  const destination = pino.destination({ dest: descriptor, sync: true });
  // A full log disk must not fail the action.
  destination.on('error', () => undefined);
  write(pino({ level, base: { resource: paths.resource, pid: process.pid } }, destination));
  closeSync(descriptor);
}

/** Logs the notices about a domain. */
export function logNotices(
  paths: ResourcePaths,
  { config, log_level }: Pick<ParameterValues, 'config' | 'log_level'>,
  notices: readonly Finding[],
): void {
  if (notices.length === 0) return;
  withLog(paths, log_level, (log) => {
    for (const { line, text } of notices) log.warn({ config, line }, text);
  });
}

/** Logs a warning of a background process. */
export function logWarning(paths: ResourcePaths, message: string): void {
  withLog(paths, 'warn', (log) => {
    log.warn(message);
  });
}

/** Logs the error of a start that Pacemaker no longer waits for. */
export function logFailedStart(paths: ResourcePaths, error: unknown): void {
  withLog(paths, 'error', (log) => {
    log.error(`the deferred start failed: ${messageOf(error)}`);
  });
}
