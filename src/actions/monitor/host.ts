import { limits } from '../../common/limits.js';
import { elide, messageOf } from '../../common/error.js';
import { runRoot, type Environment, type ResourcePaths } from '../../common/paths.js';
import { writeAll } from '../../common/write-all.js';
import { hostHealthWarning } from '../../host/health-warning.js';
import { readHealthIndicators } from '../../host/health-indicators.js';
import { sharedFailingDisks } from '../../host/smart.js';
import { parameters } from '../../pacemaker/parameters.js';
import { askSupervisor } from '../../supervisor/client/client.js';

/** Checks the hardware indicators and runs host_scripts, then reports the result to the supervisor. */
export async function checkHostHealth(
  paths: ResourcePaths,
  env: Environment,
  deadline: number,
): Promise<void> {
  const indicators = await readHealthIndicators(
    await sharedFailingDisks(`${runRoot(env)}/.smart.json`, deadline),
  );
  const trouble = hostHealthWarning(indicators) ?? (await runHostScripts(env, deadline));
  // An inconclusive check must not clear an earlier warning.
  if (trouble === undefined || (trouble === null && indicators.failing_disks === undefined)) return;
  const request = {
    command: 'host',
    trouble: trouble && elide(trouble, limits.health_message_characters),
  } as const;
  await askSupervisor(paths.supervisor_socket, request, limits.status_ms).catch((error: unknown) => {
    writeAll(2, `failed to report the host's health to the supervisor: ${messageOf(error)}\n`);
  });
}

/** @returns the failure message, null if all scripts pass, or undefined if the result is inconclusive */
async function runHostScripts(env: Environment, deadline: number): Promise<string | null | undefined> {
  const parsed = parameters.host_scripts.kind.parse(env['OCF_RESKEY_host_scripts'] ?? '');
  if (!('value' in parsed) || parsed.value.length === 0) return null;
  const { runScripts } = await import('./scripts.js');
  const result = await runScripts('host_scripts', parsed.value, env, deadline);
  if (result.outcome === 'passed') return null;
  if (result.outcome === 'failed') return result.message;
  writeAll(2, `${result.message}\n`);
  return undefined;
}
