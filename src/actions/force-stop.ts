import type { Environment } from '../common/paths.js';
import { parameters } from '../pacemaker/parameters.js';

/** Whether to skip the graceful shutdown. An invalid value counts as false, because it must not fail a stop. */
export function isForced(env: Environment): boolean {
  const parsed = parameters.force_stop.kind.parse(env['OCF_RESKEY_force_stop'] ?? '');
  return 'value' in parsed && parsed.value;
}
