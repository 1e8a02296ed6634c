// Repeats a start that failed because storage was not mounted yet, as after a power cut.
//
// Pacemaker never repeats a failed start. A background process therefore waits for the missing file, and then clears the
// failure on this node. A deferred start would not do: its instance counts as running, but cannot answer an outdate request.
// A primary would stay frozen, and with clone-max the instance would keep a node that has its disks from getting one.
import { isAbsolute } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { monotonic } from '../common/clock.js';
import { AgentError, systemCodeOf } from '../common/error.js';
import { limits } from '../common/limits.js';
import { runRoot, type Environment, type ResourcePaths } from '../common/paths.js';
import { killAndWait } from '../common/process-identity.js';
import { hasRunHere } from '../config/requirements.js';
import { stampOf } from '../host/reachable.js';
import { failuresOf, type ClusterStatus } from '../pacemaker/cluster-status.js';
import { isRunByPacemaker } from '../pacemaker/environment.js';
import { exitCode } from '../pacemaker/exit-codes.js';
import { clusterStatus, tool } from '../pacemaker/tools.js';
import { spawnBackground } from './background-process.js';
import { findBackground } from './background-record.js';
import { contextOf, wasStarted } from './context.js';
import { nodeOf } from './node.js';

const AWAITED_FILE = 'KEMARI_AWAITED_FILE';

/** Starts the background process if `error` names a missing file of a VM that has run here. Never throws. */
export async function spawnStorageWait(
  paths: ResourcePaths,
  env: Environment,
  error: unknown,
): Promise<void> {
  const file = missingFile(error);
  if (file === undefined || !isRunByPacemaker(env) || !(await hasRunHere(paths))) return;
  const pidFile = `${runRoot(env)}/.${paths.resource}.awaiting`;
  try {
    await killAndWait(await findBackground(pidFile), limits.kill_min_ms);
    await spawnBackground('await-storage', pidFile, { ...env, [AWAITED_FILE]: file });
  } catch {
    // The start reports its own error, and the operator can still clear it.
  }
}

/** A failed automount gives other errors than ENOENT. */
function missingFile(error: unknown): string | undefined {
  if (!(error instanceof AgentError) || !(error.cause instanceof Error)) return undefined;
  const { path, syscall }: NodeJS.ErrnoException = error.cause;
  const isMissing = systemCodeOf(error.cause) === 'ENOENT' || syscall === 'stat';
  const isRequirement = error.code === 'missing-requirement' || error.code === 'bad-config';
  return isRequirement && isMissing && path !== undefined && isAbsolute(path) ? path : undefined;
}

/** `kemari await-storage`: the background process. It ends when the instance has started or the failure is gone. */
export async function awaitStorage(env: Environment): Promise<number> {
  const { paths, resource } = contextOf(env);
  const node = await nodeOf(env);
  let previous: string | undefined;
  let failedAt = monotonic();
  while (monotonic() - failedAt < limits.storage_forget_ms) {
    const stamp = await stampOf(env[AWAITED_FILE] ?? '', 'readable');
    const cluster = await clusterStatus().catch(() => undefined);
    if (wasStarted(paths)) break;
    if (cluster && failuresOf(cluster, resource).some((failure) => failure.node === node)) {
      failedAt = monotonic();
      const arrival = stamp && (stamp.changed === previous ? 'unchanged' : 'changing');
      if (mayRepeatStart(cluster, resource, node, arrival) && (await clearFailure(resource, node))) break;
    }
    previous = stamp?.changed;
    await sleep(limits.storage_poll_ms);
  }
  return exitCode.ok;
}

/** The operator may still be copying a file that changes, unless a guest runs. The stop after the failed start must be over. Pure. */
export function mayRepeatStart(
  { instances }: Pick<ClusterStatus, 'instances'>,
  resource: string,
  node: string,
  arrival: 'changing' | 'unchanged' | undefined,
): boolean {
  const active = instances.filter((one) => one.resource === resource);
  if (arrival === undefined || active.some((one) => one.node === node)) return false;
  return arrival === 'unchanged' || active.some(({ role }) => role === 'Promoted');
}

function clearFailure(resource: string, node: string): Promise<boolean> {
  const args = ['--cleanup', '--resource', resource, '--node', node];
  return tool('crm_resource', args, limits.cib_bytes, limits.cluster_tool_max_ms).then(
    () => true,
    () => false,
  );
}
