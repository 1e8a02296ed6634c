// Repeats a start whose obstacle can pass: storage, memory, a bridge, a port or a name server, as after a power cut.
//
// Pacemaker never repeats a failed start. A background process therefore waits, and then clears the failure on this node.
// It waits until a visible obstacle is gone. If it sees none, it waits for a time that grows with each failure.
//
// A deferred start would not do: its instance counts as running, but cannot answer an outdate request. A primary would stay
// frozen, and with clone-max the instance would keep a node that has its disks from getting one.
import { existsSync } from 'node:fs';
import { readFile, writeFile } from 'node:fs/promises';
import { isAbsolute } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { monotonic } from '../common/clock.js';
import { AgentError, systemCodeOf, toAgentError } from '../common/error.js';
import { limits } from '../common/limits.js';
import { runRoot, type Environment, type ResourcePaths } from '../common/paths.js';
import { killAndWait } from '../common/process-identity.js';
import { hasRunHere } from '../config/requirements.js';
import { UnresolvedNameError } from '../config/resolve-hosts.js';
import { failuresOf, type ClusterStatus } from '../pacemaker/cluster-status.js';
import { isRunByPacemaker } from '../pacemaker/environment.js';
import { exitCode } from '../pacemaker/exit-codes.js';
import { clusterStatus, tool } from '../pacemaker/tools.js';
import { retryDelayMs } from '../supervisor/boot/failed-boot.js';
import { spawnBackground } from './background-process.js';
import { findBackground } from './background-record.js';
import { contextOf } from './context.js';
import { nodeOf } from './node.js';
import { lacksFiles, watchObstacles, type Arrival } from './start-obstacles.js';

const AWAITED_FILE = 'KEMARI_AWAITED_FILE';
const AWAITS_NAME = 'KEMARI_AWAITS_NAME';

/** Starts the background process, unless only the operator can remove the cause of `error`. Never throws. */
export async function spawnRepeat(paths: ResourcePaths, env: Environment, error: unknown): Promise<void> {
  const file = missingFile(error);
  const pidFile = `${runRoot(env)}/.${paths.resource}.awaiting`;
  const awaited = { [AWAITED_FILE]: file, [AWAITS_NAME]: String(error instanceof UnresolvedNameError) };
  if (!isRunByPacemaker(env)) return;
  try {
    await killAndWait(await findBackground(pidFile), limits.kill_min_ms);
    if (!(file === undefined ? mayPass(error) : await hasRunHere(paths))) return;
    await writeFile(paths.repeated_start, String((await failureCount(paths)) + 1));
    await spawnBackground('await-storage', pidFile, { ...env, ...awaited });
  } catch {
    // The start reports its own error, and the operator can still clear it.
  }
}

/** For the stop that follows a start that Pacemaker has killed at its timeout. Never throws. */
export function repeatKilledStart(paths: ResourcePaths, env: Environment): Promise<void> {
  return spawnRepeat(paths, env, new AgentError('timeout', 'the start has timed out'));
}

/** An invalid configuration stays, unless a system call has caused the error, as with a busy port or an unknown name. */
function mayPass(error: unknown): boolean {
  const { code, cause } = toAgentError(error, 'engine-failed');
  if (code === 'bad-config') return cause instanceof Error && 'syscall' in cause;
  return code !== 'bad-parameter' && code !== 'not-permitted';
}

/** A failed automount gives other errors than ENOENT. */
function missingFile(error: unknown): string | undefined {
  if (!(error instanceof AgentError) || !(error.cause instanceof Error)) return undefined;
  const { path, syscall }: NodeJS.ErrnoException = error.cause;
  const isMissing = systemCodeOf(error.cause) === 'ENOENT' || syscall === 'stat';
  const isRequirement = error.code === 'missing-requirement' || error.code === 'bad-config';
  return isRequirement && isMissing && path !== undefined && isAbsolute(path) ? path : undefined;
}

async function failureCount({ repeated_start }: ResourcePaths): Promise<number> {
  return Number(await readFile(repeated_start, 'utf8').catch(() => '')) || 0;
}

/** `kemari await-storage`: the background process. It ends when a start has succeeded or the failure is gone. */
export async function repeatStart(env: Environment): Promise<number> {
  const { paths, resource } = contextOf(env);
  // The operator may still be copying the files of a new VM.
  if (!(await hasRunHere(paths)) && (await lacksFiles(env))) return exitCode.ok;
  const node = await nodeOf(env);
  const check = watchObstacles(env, node, { file: env[AWAITED_FILE], name: env[AWAITS_NAME] === 'true' });
  let failedAt = monotonic();
  let due = failedAt + retryDelayMs(await failureCount(paths));
  while (monotonic() - failedAt < limits.start_obstacle_forget_ms) {
    const arrival = await check();
    if (arrival === undefined) due = 0;
    const cluster = await clusterStatus().catch(() => undefined);
    if (!existsSync(paths.repeated_start)) break;
    if (cluster && failuresOf(cluster, resource).some((failure) => failure.node === node)) {
      failedAt = monotonic();
      const isDue = failedAt >= due && mayRepeatStart(cluster, resource, node, arrival);
      if (isDue && (await clearFailure(resource, node))) break;
    }
    await sleep(limits.start_obstacle_poll_ms);
  }
  return exitCode.ok;
}

/** The operator may still be copying a file that changes, unless a guest runs. The stop after the failed start must be over. Pure. */
export function mayRepeatStart(
  { instances }: Pick<ClusterStatus, 'instances'>,
  resource: string,
  node: string,
  arrival: Arrival,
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
