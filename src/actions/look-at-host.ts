import { limits } from '../common/limits.js';
import { messageOf } from '../common/error.js';
import type { Environment, ResourcePaths } from '../common/paths.js';
import { writeAll } from '../common/write-all.js';
import { decideTrouble } from '../host/decide-trouble.js';
import { readSigns } from '../host/signs.js';
import { parameters } from '../pacemaker/parameters.js';
import { askSupervisor } from '../supervise/client.js';
import { runMonitorScripts } from './monitor-scripts.js';

/** Checks the hardware indicators and runs host_scripts, then reports the result to the supervisor. */
export async function lookAtHost(paths: ResourcePaths, env: Environment, deadline: number): Promise<void> {
  const signs = await readSigns(deadline);
  const trouble = decideTrouble(signs) ?? (await askScripts(env, deadline));
  // An inconclusive check must not clear an earlier warning.
  if (trouble === undefined || (trouble === null && signs.failing_disks === undefined)) return;
  const order = { command: 'host', trouble: trouble?.slice(0, limits.sickness_characters) ?? null } as const;
  await askSupervisor(paths.supervisor_socket, order, limits.status_ms).catch((error: unknown) => {
    writeAll(2, `failed to report the host's health to the supervisor: ${messageOf(error)}\n`);
  });
}

/** @returns the failure message, null if all scripts pass, or undefined if the result is inconclusive */
async function askScripts(env: Environment, deadline: number): Promise<string | null | undefined> {
  const parsed = parameters.host_scripts.kind.parse(env['OCF_RESKEY_host_scripts'] ?? '');
  const findings = await runMonitorScripts('value' in parsed ? parsed.value : [], env, deadline);
  if (findings.found === 'well') return null;
  if (findings.found === 'sick') return findings.sentence;
  writeAll(2, `${findings.sentence}\n`);
  return undefined;
}
