import { execa } from 'execa';
import { infoArguments, type DiskLocation } from './images.js';

/**
 * The commands that test access to a path or a storage server. They cache no data, because another host writes to the
 * disk. Only a block device is read, because its device node remains after the storage is lost.
 */
function probeCommands(disk: string, location?: DiskLocation): readonly (readonly [string, ...string[]])[] {
  if (location?.is_remote) return [['qemu-img', ...infoArguments(location)]];
  if (disk.startsWith('nbd://')) return [['qemu-img', 'info', '-f', 'raw', disk]];
  const isWritable = ['test', '-w', disk] as const;
  // File attributes may be cached while the file server is down, but statfs(2) contacts the server.
  if (!disk.startsWith('/dev/')) return [isWritable, ['stat', '--file-system', disk]];
  return [
    isWritable,
    ['dd', `if=${disk}`, 'of=/dev/null', 'bs=4096', 'count=1', 'iflag=direct', 'status=none'],
  ];
}

/**
 * Uses child processes, because a process that is blocked on a hung disk cannot exit.
 * @param location is required for a source that needs a login
 */
export async function isReachable(disk: string, location?: DiskLocation): Promise<boolean> {
  for (const [program, ...args] of probeCommands(disk, location)) {
    const { exitCode } = await execa(program, args, { reject: false, stdio: 'ignore' });
    if (exitCode !== 0) return false;
  }
  return true;
}
