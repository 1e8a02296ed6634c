// Reads the size, the identity and the contents of a guest disk without changing it.
import { createReadStream } from 'node:fs';
import { mkdtemp, readFile, rm, stat } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { buffer } from 'node:stream/consumers';
import { execa } from 'execa';
import * as v from 'valibot';
import { bounded } from '../common/bounded.js';
import { limits } from '../common/limits.js';
import { BlockHash } from './block-hash.js';
import { dataExtents, imageArguments, infoArguments, openTimeoutOf, type DiskLocation } from './images.js';
import { isSharedFileSystem, mountContaining } from './mounts.js';

export interface DiskFacts {
  /** The size that the guest sees. */
  readonly bytes: number;
  /** Unix time. Null unless the disk is a file. */
  readonly modified_ms: number | null;
  /** Equal on all nodes if the storage is shared. Null for a device without a WWID or a device-mapper UUID. */
  readonly identity: string | null;
}

const SECTOR_BYTES = 512;
const READ_BYTES = 1 << 20;
/** qemu-img cannot write to a pipe, so it converts one part of this size at a time. */
const PART_BYTES = 64 << 20;

const imageInfo = v.pipe(v.string(), v.parseJson(), v.object({ 'virtual-size': v.number() }));

/** Identifies the storage by the same properties as the engine; see identity.rs. */
export async function readDiskFacts(disk: DiskLocation): Promise<DiskFacts> {
  if (disk.is_remote) return { bytes: await virtualSize(disk), modified_ms: null, identity: disk.name };
  const found = await stat(disk.name, { bigint: true });
  if (!found.isFile()) {
    const folder = sysfsFolder(found.rdev);
    const bytes = isPlainFile(disk)
      ? Number(await readValue(folder, 'size')) * SECTOR_BYTES
      : await virtualSize(disk);
    return { bytes, modified_ms: null, identity: await deviceIdentity(folder) };
  }
  const mount = await mountContaining(disk.name).catch(() => undefined);
  // New local file systems assign the same inode numbers. The clients of a file server may report different birth times.
  const birth = mount && isSharedFileSystem(mount.fstype) ? '' : ` of ${found.birthtimeNs}`;
  return {
    bytes: isPlainFile(disk) ? Number(found.size) : await virtualSize(disk),
    modified_ms: Number(found.mtimeMs),
    identity: `inode ${found.ino}${birth}`,
  };
}

/** `local_id` is equal for all paths of one file or device on this host. */
export type FileIdentity = { readonly real_path: string; readonly local_id: string } & (
  { readonly inode: string } | Pick<DiskFacts, 'identity'>
);

/** Returns undefined if the file is missing or its storage hangs. Child processes do the calls that may block. */
export async function identifyFile(path: string): Promise<FileIdentity | undefined> {
  const options = { stdin: 'ignore', timeout: limits.mounts_ms, killSignal: 'SIGKILL' } as const;
  const calls = Promise.all([
    execa('realpath', ['--', path], options),
    execa('stat', ['--dereference', '--format=%A %d %i %t %T', '--', path], options),
  ]);
  const answers = await bounded(`inspecting ${path}`, calls, limits.mounts_ms).catch(() => undefined);
  if (!answers) return undefined;
  const real_path = answers[0].stdout;
  const [mode = '', volume, inode = '', ...numbers] = answers[1].stdout.split(' ');
  if (!mode.startsWith('b')) return { real_path, local_id: `file ${volume}:${inode}`, inode };
  const device = numbers.map((hex) => parseInt(hex, 16)).join(':');
  return {
    real_path,
    local_id: `block ${device}`,
    identity: await deviceIdentity(`/sys/dev/block/${device}`),
  };
}

/** Whether the guest sees the bytes of a local file or device unchanged. */
function isPlainFile({ format, blockdev }: DiskLocation): boolean {
  return format === 'raw' && !blockdev;
}

async function virtualSize(disk: DiskLocation): Promise<number> {
  const args = infoArguments(disk, '--force-share');
  const { stdout } = await execa('qemu-img', args, { timeout: openTimeoutOf(disk) });
  return v.parse(imageInfo, stdout)['virtual-size'];
}

/** Decodes the device number as makedev(3) encodes it. */
function sysfsFolder(device: bigint): string {
  const major = ((device >> 8n) & 0xfffn) | ((device >> 32n) & 0xfffff000n);
  const minor = (device & 0xffn) | ((device >> 12n) & 0xffffff00n);
  return `/sys/dev/block/${major}:${minor}`;
}

async function readValue(folder: string, file: string): Promise<string | null> {
  // The path is not normalized, because the folder is a symbolic link and `file` may start with `..`.
  const text = (await readFile(`${folder}/${file}`, 'utf8').catch(() => '')).trim();
  return text === '' ? null : text;
}

async function deviceIdentity(folder: string): Promise<string | null> {
  const volume = await readValue(folder, 'dm/uuid');
  if (volume !== null) return volume;
  const partition = await readValue(folder, 'partition');
  const disk = partition === null ? folder : `${folder}/..`;
  const wwid = (await readValue(disk, 'wwid')) ?? (await readValue(disk, 'device/wwid'));
  return wwid === null || partition === null ? wwid : `${wwid}, partition ${partition}`;
}

/** A digest of all `bytes` that the guest sees, whatever the format. Parts that are entirely holes are not read. */
export async function digestDisk(disk: DiskLocation, bytes: number, signal: AbortSignal): Promise<string> {
  const hash = new BlockHash();
  const folder = await mkdtemp(join(tmpdir(), 'kemari-digest-'));
  let offset = 0;
  try {
    for await (const { start, length } of dataExtents(disk.name, disk.format, disk)) {
      offset = Math.max(offset, start - (start % PART_BYTES));
      for (; offset < Math.min(start + length, bytes); offset += PART_BYTES) {
        const size = Math.min(PART_BYTES, bytes - offset);
        hash.add(offset, await readPart(disk, { offset, size }, join(folder, 'part'), signal));
      }
    }
  } finally {
    await rm(folder, { recursive: true, force: true });
  }
  return hash.digest();
}

/** Reads up to `size` bytes. A disk that is not a plain file passes through a temporary file. */
export async function readRange(disk: DiskLocation, offset: number, size: number): Promise<Buffer> {
  const { bytes } = await readDiskFacts(disk);
  const part = { offset, size: Math.min(size, bytes - offset) };
  const folder = await mkdtemp(join(tmpdir(), 'kemari-range-'));
  try {
    return await readPart(disk, part, join(folder, 'part'), AbortSignal.timeout(limits.action_ms));
  } finally {
    await rm(folder, { recursive: true, force: true });
  }
}

/** qemu-img converts the part of an image to the file `scratch`. */
async function readPart(
  disk: DiskLocation,
  { offset, size }: { readonly offset: number; readonly size: number },
  scratch: string,
  signal: AbortSignal,
): Promise<Buffer> {
  if (isPlainFile(disk))
    return await buffer(
      createReadStream(disk.name, {
        start: offset,
        end: offset + size - 1,
        highWaterMark: READ_BYTES,
        signal,
      }),
    );
  const { name, format, blockdev } = disk;
  const file = blockdev?.node ?? { driver: format, file: { filename: name } };
  const part = { node: { driver: 'raw', offset, size, file }, objects: blockdev?.objects ?? [] };
  const source = imageArguments({ ...disk, blockdev: part });
  await execa('qemu-img', ['convert', '--force-share', '-O', 'raw', ...source, scratch], {
    timeout: limits.action_ms,
    cancelSignal: signal,
  });
  return await readFile(scratch);
}
