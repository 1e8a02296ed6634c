import { closeSync } from 'node:fs';
import pino from 'pino';
import { openLog } from '../common/open-log.js';
import type { ResourcePaths } from '../common/paths.js';
import type { Finding } from '../domain/finding.js';
import type { ParameterValues } from '../pacemaker/parameters.js';

/** Appends the notices about a domain to the resource's log, in the supervisor's format. */
export function logNotices(
  paths: ResourcePaths,
  { config, log_level }: Pick<ParameterValues, 'config' | 'log_level'>,
  notices: readonly Finding[],
): void {
  if (notices.length === 0) return;
  const descriptor = openLog(paths.log);
  const destination = pino.destination({ dest: descriptor, sync: true });
  // A full log disk must not fail the start.
  destination.on('error', () => undefined);
  const log = pino({ level: log_level, base: { resource: paths.resource, pid: process.pid } }, destination);
  for (const { line, text } of notices) log.warn({ config, line }, text);
  closeSync(descriptor);
}
