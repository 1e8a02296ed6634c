// Cron, Ansible and `env -i` give a PATH without the cluster's tools, or none at all.
import type { Environment } from './paths.js';

const SYSTEM_PATH = '/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin';

/** The caller's PATH, followed by the system directories that it lacks. Pure. */
export function searchPath(env: Environment): string {
  const given = env['PATH'] ? env['PATH'].split(':') : [];
  const system = (env['KEMARI_SYSTEM_PATH'] ?? SYSTEM_PATH).split(':');
  return [...given, ...system.filter((directory) => directory !== '' && !given.includes(directory))].join(
    ':',
  );
}
