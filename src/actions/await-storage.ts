// Repeats a start that failed because storage was not mounted or its server was down, as after a power cut.
//
// Pacemaker never repeats a failed start. A background process therefore waits for the storage, and then clears the
// failure on this node. A deferred start would not do: its instance counts as running, but cannot answer an outdate request.
// A primary would stay frozen, and with clone-max the instance would keep a node that has its disks from getting one.
import { writeFile } from 'node:fs/promises';
import { isAbsolute } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { monotonic } from '../common/clock.js';
import { AgentError, systemCodeOf, toAgentError } from '../common/error.js';
import { limits } from '../common/limits.js';
import { runRoot, type Environment, type ResourcePaths } from '../common/paths.js';
import { killAndWait } from '../common/process-identity.js';
import { containerOf } from '../config/disk-location.js';
import { readVm } from '../config/read-config.js';
import { hasRunHere } from '../config/requirements.js';
import { imagesOf } from '../domain/disk-source.js';
import { whyUnopenable, type DiskLocation } from '../host/images.js';
import { stampOf } from '../host/reachable.js';
import { failuresOf, type ClusterStatus } from '../pacemaker/cluster-status.js';
import { isRunByPacemaker } from '../pacemaker/environment.js';
import { exitCode } from '../pacemaker/exit-codes.js';
import { readParameters } from '../pacemaker/parameters.js';
import { clusterStatus, tool } from '../pacemaker/tools.js';
import { spawnBackground } from './background-process.js';
import { findBackground } from './background-record.js';
import { contextOf, wasStarted } from './context.js';
import { nodeOf } from './node.js';

const AWAITED_FILE = 'KEMARI_AWAITED_FILE';

/** Starts the background process if `error` names a missing file of a VM that has run here, or may be due to a server. Never throws. */
export async function spawnStorageWait(
  paths: ResourcePaths,
  env: Environment,
  error: unknown,
): Promise<void> {
  const file = missingFile(error);
  const { code } = toAgentError(error, 'engine-failed');
  const mayPass =
    file === undefined ? code !== 'bad-config' && code !== 'bad-parameter' : await hasRunHere(paths);
  if (!mayPass || !isRunByPacemaker(env)) return;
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
  const file = env[AWAITED_FILE];
  const probe = file === undefined ? await serverProbe(paths, env) : fileProbe(file);
  let failedAt = monotonic();
  while (probe && monotonic() - failedAt < limits.storage_forget_ms) {
    const arrival = await probe();
    const cluster = await clusterStatus().catch(() => undefined);
    if (wasStarted(paths)) break;
    if (cluster && failuresOf(cluster, resource).some((failure) => failure.node === node)) {
      failedAt = monotonic();
      if (mayRepeatStart(cluster, resource, node, arrival) && (await clearFailure(resource, node))) break;
    }
    await sleep(limits.storage_poll_ms);
  }
  return exitCode.ok;
}

/** Undefined while the storage is missing. */
type Arrival = 'changing' | 'unchanged' | undefined;
type Probe = () => Promise<Arrival>;

function fileProbe(file: string): Probe {
  let previous: string | undefined;
  return async () => {
    const before = previous;
    previous = (await stampOf(file, 'readable'))?.changed;
    if (previous === undefined) return undefined;
    return previous === before ? 'unchanged' : 'changing';
  };
}

/** Returns undefined if no storage server explains the failure. */
async function serverProbe(paths: ResourcePaths, env: Environment): Promise<Probe | undefined> {
  if ((await remoteImages(env)).length === 0) return undefined;
  // The operator may correct a source meanwhile.
  const probe: Probe = async () => {
    const reasons = await remoteImages(env).then(
      (images) => Promise.all(images.map(whyUnopenable)),
      () => undefined,
    );
    return reasons?.every((reason) => reason === undefined) ? 'unchanged' : undefined;
  };
  if ((await probe()) === undefined) return probe;
  // The server may have returned since the failure. One more start shows that.
  return await writeFile(paths.repeated_start, '', { flag: 'wx' }).then(
    () => probe,
    () => undefined,
  );
}

async function remoteImages(env: Environment): Promise<DiskLocation[]> {
  const { disks } = await readVm(readParameters(env).config, { qemu_commandline: true });
  return disks
    .flatMap(imagesOf)
    .map(containerOf)
    .filter(({ is_remote }) => is_remote);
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
