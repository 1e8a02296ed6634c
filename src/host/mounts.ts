import { realpath, stat } from 'node:fs/promises';
import { basename, dirname, join, resolve } from 'node:path';
import { execa } from 'execa';
import * as v from 'valibot';
import { AgentError, messageOf } from '../common/error.js';
import { limits } from '../common/limits.js';

/** Returns the output lines of a util-linux tool, or none if it is missing or hangs. */
async function lines(tool: string, args: readonly string[]): Promise<readonly string[]> {
  const options = { reject: false, timeout: limits.mounts_ms, maxBuffer: limits.cib_bytes } as const;
  const { stdout } = await execa(tool, args, options);
  return stdout
    .split('\n')
    .map((line) => line.trim())
    .filter((line) => line !== '');
}

/**
 * Lists the local mount points of an image or block device, including its partitions and volumes. Does not read the
 * disk.
 */
export async function mountsOf(path: string, isFile: boolean): Promise<readonly string[]> {
  const devices = isFile
    ? await lines('losetup', ['--noheadings', '--output', 'NAME', '--associated', path])
    : [path];
  // Without arguments, lsblk lists all devices.
  return devices.length === 0
    ? []
    : await lines('lsblk', ['--noheadings', '--output', 'MOUNTPOINT', ...devices]);
}

const mount = v.object({ target: v.string(), fstype: v.string() });
const findmntOutput = v.object({ filesystems: v.array(mount) });

/** Whether this is the type of a network or cluster file system. */
export function isSharedFileSystem(fstype: string): boolean {
  return /^(nfs4?|cifs|smb3|ceph|gfs2|ocfs2|gpfs|lustre|beegfs|fuse\.(glusterfs|ceph(-fuse)?|mfs))$/.test(
    fstype,
  );
}

/** Whether only one host at a time can mount a file system of this type. */
export function isLocalFileSystem(fstype: string): boolean {
  return /^(ext[234]|xfs|btrfs|zfs|f2fs|tmpfs|overlay)$/.test(fstype);
}

/**
 * Finds the mount that holds `path`, or that would hold it once it is created.
 * @throws AgentError missing-requirement
 */
export async function mountContaining(path: string): Promise<v.InferOutput<typeof mount>> {
  let existing = path;
  while (existing !== dirname(existing) && !(await stat(existing).catch(() => undefined)))
    existing = dirname(existing);
  try {
    const args = ['--json', '--list', '--output', 'TARGET,FSTYPE', '--target', existing];
    const { stdout } = await execa('findmnt', args, { timeout: limits.mounts_ms });
    // The last of stacked mounts is the visible one, such as NFS over autofs.
    return v.parse(mount, v.parse(findmntOutput, JSON.parse(stdout)).filesystems.at(-1));
  } catch (error) {
    const message = `findmnt failed on ${existing}: check the mount and util-linux (${messageOf(error)})`;
    throw new AgentError('missing-requirement', message, { cause: error });
  }
}

/** The mount points in /etc/fstab, whether or not they are mounted, or those that are mounted now. Touches none of them. */
export async function mountPoints(table: 'fstab' | 'kernel'): Promise<readonly string[]> {
  // The other output formats escape the characters that the locale lacks.
  const text = await lines('findmnt', [`--${table}`, '--json', '--list', '--output', 'TARGET,FSTYPE']);
  const parsed = v.safeParse(v.pipe(v.string(), v.parseJson(), findmntOutput), text.join(''));
  return parsed.success ? parsed.output.filesystems.map(({ target }) => target) : [];
}

/** Resolves the symbolic links in the part of `path` that exists. */
export async function resolvePath(path: string): Promise<string> {
  if (path === dirname(path)) return path;
  return await realpath(path).catch(async () => join(await resolvePath(dirname(path)), basename(path)));
}

/**
 * Resolves configured mount points, and omits entries such as `none`. Does not touch a mounted directory, because the server
 * of an unrelated mount may hang.
 */
export async function resolveMountPoints(
  configured: readonly string[],
  mounted: readonly string[],
): Promise<string[]> {
  // findmnt prints a trailing slash from /etc/fstab, but the kernel's table has none.
  const points = configured.filter((point) => point.startsWith('/')).map((point) => resolve(point));
  return await Promise.all(
    points.map(async (point) => (mounted.includes(point) ? point : await resolvePath(point))),
  );
}

/** Whether a block device, or the file system that holds an image, is stacked on a DRBD device. */
export async function isOnDrbd(path: string): Promise<boolean> {
  const found = await stat(path).catch(() => undefined);
  if (!found) return false;
  const devices = found.isFile()
    ? await lines('findmnt', ['--noheadings', '--nofsroot', '--output', 'SOURCE', '--target', path])
    : [path];
  const device = devices.at(-1);
  if (device?.startsWith('/') !== true) return false;
  const stack = await lines('lsblk', ['--inverse', '--list', '--noheadings', '--output', 'KNAME', device]);
  return stack.some((name) => name.startsWith('drbd'));
}
