import { stat } from 'node:fs/promises';
import { bounded } from '../../common/bounded.js';
import { limits } from '../../common/limits.js';
import { attributeName } from '../../common/node-attributes.js';
import type { Environment, ResourcePaths } from '../../common/paths.js';
import { readVm } from '../../config/read-config.js';
import { isBlank, replicatedDisks } from '../../config/replicated-disks.js';
import type { DiskSource } from '../../domain/disk-source.js';
import { readParameters } from '../../pacemaker/parameters.js';
import { deletePrivateAttribute, queryAttributes, setPrivateAttribute } from '../../pacemaker/tools.js';
import { parseNodeState } from '../../state/attribute.js';
import { findReplacedDisk, type DiskCopy } from '../../state/disk-copies.js';
import { wasStarted } from '../context.js';

/**
 * Reports a disk that was replaced or has changed since its clean close, because this node may get no instance.
 * A supervisor replaces the report with the engine's finding, which can tell a resize from a new image.
 * @throws AgentError if the update fails
 */
export async function publishReplaced(
  paths: ResourcePaths,
  env: Environment,
  node: string,
  copies: readonly DiskCopy[],
): Promise<void> {
  if (copies.length === 0) return;
  const find = async () => findReplacedDisk(copies) ?? (await findChangedImage(copies, env));
  const found = await bounded('reading the disks', find(), limits.mounts_ms).catch(() => undefined);
  // A disk that has not been chosen must not keep a running guest from booting again after a crash.
  const disk = found === undefined || (await peerHasGuest(paths, node)) ? undefined : found;
  if (wasStarted(paths)) return;
  const name = attributeName('replaced', paths.resource);
  await (disk === undefined ? deletePrivateAttribute(name, node) : setPrivateAttribute(name, node, disk));
}

async function peerHasGuest({ resource }: ResourcePaths, me: string): Promise<boolean> {
  return [...(await queryAttributes(attributeName('node_state', resource)))].some(([node, text]) => {
    const role = parseNodeState(text)?.role;
    return node !== me && (role === 'primary' || role === 'replica');
  });
}

/** Names a replicated image that has changed since the engine closed it. */
export async function findChangedImage(
  copies: readonly DiskCopy[],
  env: Environment,
): Promise<string | undefined> {
  const values = readParameters(env);
  const vm = await readVm(values.config, { qemu_commandline: values.allow_qemu_commandline });
  const replicated = replicatedDisks(vm, values);
  for (const disk of vm.disks) {
    if (!replicated.has(disk.name)) continue;
    const copy = copies.find(({ name }) => name === disk.name);
    if ((await hasChangedSinceClose(copy, disk.source)) && !(await isBlank(disk))) return disk.name;
  }
  return undefined;
}

/** Whether an image file has changed since the engine closed it cleanly. @throws the error of stat(2) */
export async function hasChangedSinceClose(copy: DiskCopy | undefined, source: DiskSource): Promise<boolean> {
  const closed = copy?.closed_mtime_ns ?? null;
  if (closed === null || source.kind !== 'local') return false;
  const found = await stat(source.path, { bigint: true });
  return found.isFile() && found.mtimeNs !== BigInt(closed);
}
