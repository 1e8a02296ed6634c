// Checks that the storage of an image file or of a backup is mounted. A file below an unused mount point vanishes at the next mount.
import { lstat, readdir } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { AgentError } from '../common/error.js';
import { descendants, type Element } from '../common/xml.js';
import { isDevice } from '../config/device-store.js';
import { privateCreationCommand } from '../config/disk-location.js';
import { mountContaining, mountPoints, resolveMountPoints, resolvePath } from '../host/mounts.js';
import { pairsOf } from '../pacemaker/resources.js';
import { cib } from '../pacemaker/tools.js';
import type { NamedDisk } from './configured-vm.js';

export interface StorageEvidence {
  /** The path of the image, without symbolic links. */
  readonly path: string;
  /** The mount point of the file system that holds the path now. */
  readonly mount: string;
  /** The mount points in /etc/fstab and in the cluster's Filesystem resources. */
  readonly configured: readonly string[];
  /** The mount point that held the image at the time of the backup, if the backup records it. */
  readonly recorded: string | undefined;
  /** What exists of the path. */
  readonly found: 'image' | 'directory' | 'empty directory' | 'nothing';
}

export type StorageDecision =
  | { readonly kind: 'present' }
  /** Something should be mounted on `directory`. */
  | { readonly kind: 'unmounted'; readonly directory: string }
  /** The image is missing, and `directory` looks like an unused mount point. */
  | { readonly kind: 'doubtful'; readonly directory: string };

function isBelow(path: string, directory: string): boolean {
  return path !== directory && path.startsWith(directory.endsWith('/') ? directory : `${directory}/`);
}

/** Pure. */
export function decideStorage({
  path,
  mount,
  configured,
  recorded,
  found,
}: StorageEvidence): StorageDecision {
  const isUnused = (point: string) => isBelow(path, point) && isBelow(point, mount);
  const unused = configured.find(isUnused);
  if (unused !== undefined) return { kind: 'unmounted', directory: unused };
  if (found === 'image' || recorded === mount) return { kind: 'present' };
  if (recorded !== undefined && isUnused(recorded)) return { kind: 'doubtful', directory: recorded };
  const directory = dirname(path);
  const isInUse = found === 'directory' || directory === mount;
  return isInUse ? { kind: 'present' } : { kind: 'doubtful', directory };
}

/** The path of a disk that is an image file. */
export function imageFileOf({ source }: Pick<NamedDisk, 'source'>): string | undefined {
  return source.kind === 'local' && !isDevice(source.path) ? source.path : undefined;
}

/** The directories of the ocf:heartbeat:Filesystem resources. */
export function clusterMountPoints(configuration: Element): string[] {
  return descendants(configuration, 'primitive')
    .filter(({ attributes }) => attributes.get('type') === 'Filesystem')
    .flatMap((primitive) => pairsOf(primitive, 'instance_attributes').get('directory') ?? []);
}

/** Changes nothing. @throws AgentError refused if the storage of the image file may be missing */
export async function checkStorage(
  disk: NamedDisk,
  bytes: number,
  recorded: string | undefined,
): Promise<void> {
  const file = imageFileOf(disk);
  if (file === undefined) return;
  const path = await resolvePath(file);
  const entry = await lstat(path).catch(() => undefined);
  if (entry?.isSymbolicLink() === true)
    throw new AgentError(
      'refused',
      `${file} links to a missing file: mount its storage, or correct the link`,
    );
  const decision = decideStorage({
    path,
    mount: (await mountContaining(path)).target,
    configured: await configuredMountPoints(),
    recorded,
    found: entry ? 'image' : await inspectDirectory(dirname(path)),
  });
  if (decision.kind === 'present') return;
  const { directory } = decision;
  if (decision.kind === 'unmounted') throw unmountedError(directory, file);
  const create = privateCreationCommand(disk, path, bytes);
  const message = `${file} is missing, and nothing is mounted on ${directory}: mount the storage, or create the image there: ${create}`;
  throw new AgentError('refused', message);
}

/** A backup below an unused mount point would fill the file system beneath it. @throws AgentError refused */
export async function checkBackupStorage(directory: string): Promise<void> {
  const resolved = await resolvePath(directory);
  const decision = decideStorage({
    // The directory may be the mount point itself.
    path: join(resolved, 'image'),
    mount: (await mountContaining(resolved)).target,
    configured: await configuredMountPoints(),
    recorded: undefined,
    found: 'image',
  });
  if (decision.kind === 'unmounted') throw unmountedError(decision.directory, directory);
}

function unmountedError(point: string, path: string): AgentError {
  const remedy = 'mount it, or remove it from /etc/fstab and the Filesystem resources';
  return new AgentError('refused', `${point} holds ${path}, but is not mounted: ${remedy}`);
}

async function configuredMountPoints(): Promise<string[]> {
  const points = [...(await mountPoints('fstab')), ...clusterMountPoints(await cib())];
  return await resolveMountPoints(points, await mountPoints('kernel'));
}

async function inspectDirectory(path: string): Promise<StorageEvidence['found']> {
  const names = await readdir(path).catch(() => undefined);
  if (!names) return 'nothing';
  return names.length > 0 ? 'directory' : 'empty directory';
}
