import type { Environment } from '../common/paths.js';
import type { ShutdownMode } from '../engine/power-off.js';
import { parameters } from '../pacemaker/parameters.js';

/** Whether to skip the graceful shutdown. An invalid value counts as false, because it must not fail a stop. */
export function isForced(env: Environment): boolean {
  const parsed = parameters.force_stop.kind.parse(env['OCF_RESKEY_force_stop'] ?? '');
  return 'value' in parsed && parsed.value;
}

/** An invalid value selects ACPI, because a bad parameter must not fail a stop. */
export function shutdownMode(env: Environment): ShutdownMode {
  const parsed = parameters.shutdown_mode.kind.parse(env['OCF_RESKEY_shutdown_mode'] ?? '');
  return 'value' in parsed ? parsed.value : 'acpi';
}
