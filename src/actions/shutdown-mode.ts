import { AgentError } from '../common/error.js';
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

/**
 * Sends a supervisor request that carries the shutdown mode. A supervisor of an older release rejects that field and closes the
 * connection. The request is then repeated without the field.
 */
export async function withShutdownMode(
  env: Environment,
  send: (field: { shutdown_mode?: ShutdownMode }) => Promise<unknown>,
): Promise<void> {
  const shutdown_mode = shutdownMode(env);
  if (shutdown_mode !== 'acpi') {
    try {
      await send({ shutdown_mode });
      return;
    } catch (error) {
      if (!(error instanceof AgentError) || error.code !== 'not-running') throw error;
    }
  }
  await send({});
}
