// Tests access to files and storage. Child processes do that, because a process that is blocked on a hung disk cannot exit.
import { execa } from 'execa';

export interface FileStamp {
  readonly is_device: boolean;
  readonly inode: string;
  readonly bytes: number;
  /** The time of the last change of the contents or the attributes. */
  readonly changed: string;
}

/** Returns undefined unless this host has the given access to the file. One call of find(1) replaces test(1) and stat(1). */
export async function stampOf(
  path: string,
  access: 'readable' | 'writable' | 'executable',
): Promise<FileStamp | undefined> {
  const args = ['-L', path, '-maxdepth', '0', `-${access}`, '-printf', '%y %i %s %C@'];
  const { stdout } = await execa('find', args, { reject: false, stdin: 'ignore', stderr: 'ignore' });
  const [type, inode, bytes, changed] = stdout.split(' ');
  if (inode === undefined || changed === undefined) return undefined;
  return { is_device: type === 'b', inode, bytes: Number(bytes), changed };
}

/** The permissions of a device node do not show that the device itself is write-protected. */
export async function isReadOnlyDevice(path: string): Promise<boolean> {
  const args = ['--nodeps', '--noheadings', '--output=RO', path];
  const { stdout } = await execa('lsblk', args, { reject: false, stdin: 'ignore', stderr: 'ignore' });
  return stdout.trim() === '1';
}

/**
 * Whether the storage behind a file answers. File attributes may be cached while the file server is down, but statfs(2)
 * contacts the server. A device node remains after its storage is lost, so it is read, without the page cache.
 */
export async function isReachable(path: string, { is_device }: FileStamp): Promise<boolean> {
  const [program, ...args] = is_device
    ? (['dd', `if=${path}`, 'of=/dev/null', 'bs=4096', 'count=1', 'iflag=direct', 'status=none'] as const)
    : (['stat', '--file-system', path] as const);
  return (await execa(program, args, { reject: false, stdio: 'ignore' })).exitCode === 0;
}
