import { existsSync } from 'node:fs';
import { execa } from 'execa';
import * as v from 'valibot';
import { limits } from '../common/limits.js';
import type { DiskFormat } from '../domain/disk-source.js';

/** The options of a QEMU block node. */
export type BlockNode = { readonly driver: string } & Readonly<Record<string, unknown>>;

/** A path or a URL, and the format of the data behind it. */
export interface DiskLocation {
  readonly name: string;
  readonly format: DiskFormat;
  readonly is_remote: boolean;
  /** Absent if the path and the format suffice. `objects` are the values of `--object`, which name the secret files. */
  readonly blockdev?: { readonly node: BlockNode; readonly objects: readonly string[] };
}

type Openable = Omit<DiskLocation, 'is_remote'>;

/** The arguments that make qemu-img open the disk. The last one is its file name. */
export function imageArguments({ name, format, blockdev }: Openable, formatOption = '-f'): string[] {
  if (!blockdev) return [formatOption, format, name];
  const { node, objects } = blockdev;
  const secrets = objects.flatMap((object) => ['--object', object]);
  return [...secrets, formatOption, node.driver, `json:${JSON.stringify(node)}`];
}

/** The arguments of `qemu-img info`. It opens no base image, and rejects options for one. */
export function infoArguments({ blockdev, ...disk }: Openable, ...options: string[]): string[] {
  const top = blockdev && { ...blockdev, node: { ...blockdev.node, backing: undefined } };
  return ['info', '--output=json', ...options, ...imageArguments({ ...disk, ...(top && { blockdev: top }) })];
}

/** A login to a storage server and the derivation of a LUKS key take longer than opening a file. */
export function openTimeoutOf({ blockdev }: Openable): number {
  return blockdev ? limits.action_ms : limits.mounts_ms;
}

/** What `qemu-img map` prints. */
const extents = v.array(v.object({ zero: v.boolean() }));

function mapArguments(disk: DiskLocation, bytes: number): string[] {
  return ['map', '--force-share', '--output=json', `--max-length=${bytes}`, ...imageArguments(disk)];
}

/** Whether the allocation map of a disk shows its first `bytes` bytes as zero. */
export async function isUnwritten(disk: DiskLocation, bytes: number): Promise<boolean> {
  const { stdout } = await execa('qemu-img', mapArguments(disk, bytes), {
    timeout: openTimeoutOf(disk),
    maxBuffer: limits.cib_bytes,
  });
  return v.parse(extents, JSON.parse(stdout)).every(({ zero }) => zero);
}

/** Opens the disk for reading, and returns QEMU's reason if that fails. Unlike `qemu-img info`, this tries the passphrase. */
export async function whyUnopenable(disk: DiskLocation): Promise<string | undefined> {
  const options = { reject: false, timeout: openTimeoutOf(disk) } as const;
  const { failed, timedOut, stderr } = await execa('qemu-img', mapArguments(disk, 4096), options);
  if (!failed) return undefined;
  return timedOut ? 'the storage does not answer' : reasonIn(stderr);
}

/** Opens raw storage for writing, and returns QEMU's reason if that fails. Writes nothing, and has no timeout. */
export async function whyUnwritable(raw: DiskLocation): Promise<string | undefined> {
  const args = ['-c', 'quit', ...imageArguments(raw)];
  const { exitCode, stderr } = await execa('qemu-io', args, { reject: false, stdin: 'ignore' });
  return exitCode === 1 ? reasonIn(stderr).replace(/^qemu-io: (can't open.*}: )?/, '') : undefined;
}

const formatDetails = v.array(v.object({ 'format-specific': v.optional(v.unknown()) }));
const corruptImage = v.object({ data: v.object({ corrupt: v.literal(true) }) });

/**
 * Reads the header of an image without a key. `details` includes the LUKS key slots. Has no timeout.
 * `is_corrupt` is the flag with which QEMU refuses to open a qcow2 image for writing.
 * @param withBases also reads the base images that the headers name
 */
export async function readHeaders(
  image: DiskLocation,
  withBases: boolean,
): Promise<{ readonly details: unknown; readonly is_corrupt: boolean } | { readonly why: string }> {
  const args = infoArguments(image, '--force-share', ...(withBases ? ['--backing-chain'] : []));
  const { failed, stdout, stderr } = await execa('qemu-img', args, { reject: false, stdin: 'ignore' });
  if (failed) return { why: reasonIn(stderr) };
  const details = v.parse(formatDetails, [JSON.parse(stdout)].flat());
  return { details, is_corrupt: v.is(corruptImage, details[0]?.['format-specific']) };
}

function reasonIn(stderr: string): string {
  const last = stderr.split('\n').at(-1) ?? '';
  return (
    last.replace(/^qemu-img: (Could not open '.*(}': |': (?=Could not open)))?/, '') || 'qemu-img failed'
  );
}

/** Copies a small image into another format. */
export async function convertImage(
  source: string,
  from: DiskFormat,
  target: string,
  to: DiskFormat,
): Promise<void> {
  await execa('qemu-img', ['convert', '-f', from, '-O', to, source, target], { timeout: limits.mounts_ms });
}

/** Creates an empty qcow2 image on the backing file `base`, without opening that file. */
export async function createOverlayImage(
  path: string,
  bytes: number,
  base: string,
  format: DiskFormat,
): Promise<void> {
  const args = ['create', '-f', 'qcow2', '-u', '-b', base, '-F', format, path, String(bytes)];
  await execa('qemu-img', args, { timeout: limits.action_ms });
}

const extent = v.object({ start: v.number(), length: v.number(), zero: v.boolean() });

/** Lists the ranges of an image that are not holes, in ascending order. */
export async function* dataExtents(
  image: string,
  format: DiskFormat = 'raw',
  options: Pick<DiskLocation, 'blockdev'> = {},
): AsyncGenerator<{ start: number; length: number }> {
  const args = [
    'map',
    '--force-share',
    '--output=json',
    ...imageArguments({ ...options, name: image, format }),
  ];
  const child = execa('qemu-img', args, { stdin: 'ignore', buffer: { stdout: false } });
  try {
    // qemu-img prints one extent per line. The whole list of a fragmented image may not fit in memory.
    for await (const line of child) {
      const [text] = /\{.*\}/.exec(line) ?? [];
      const found = text === undefined ? undefined : v.parse(extent, JSON.parse(text));
      if (found?.zero === false) yield found;
    }
  } finally {
    child.kill();
  }
}

export interface BaseImage {
  /** An absolute path, or a name with a protocol. */
  readonly path: string;
  /** Undefined if the header leaves it to QEMU to detect. */
  readonly format: string | undefined;
  /** `unknown`: the image is not a local file, or its header cannot be read. */
  readonly state: 'present' | 'missing' | 'unknown';
}

const header = v.object({
  'full-backing-filename': v.optional(v.string()),
  'backing-filename-format': v.optional(v.string()),
});
/** libvirt's limit. It also ends a chain that has a cycle. */
const CHAIN_MAX = 200;

/** Does not open the base image. */
async function readHeader(path: string, format: string | undefined) {
  const args = ['info', '--force-share', '--output=json', ...(format ? ['-f', format] : []), path];
  const { failed, stdout } = await execa('qemu-img', args, { reject: false, timeout: limits.mounts_ms });
  return failed ? undefined : v.parse(header, JSON.parse(stdout));
}

/** The base images of a qcow2 image, nearest first. Returns undefined if the image cannot be read on this host. */
export async function baseImages(image: string): Promise<BaseImage[] | undefined> {
  let found = existsSync(image) ? await readHeader(image, 'qcow2') : undefined;
  if (!found) return undefined;
  const bases: BaseImage[] = [];
  while (found?.['full-backing-filename'] !== undefined && bases.length < CHAIN_MAX) {
    const path: string = found['full-backing-filename'];
    const format: string | undefined = found['backing-filename-format'];
    const isLocal: boolean = path.startsWith('/');
    const exists: boolean = isLocal && existsSync(path);
    found = exists ? await readHeader(path, format) : undefined;
    bases.push({ path, format, state: found ? 'present' : isLocal && !exists ? 'missing' : 'unknown' });
  }
  return bases;
}

/** The size of a qcow2 image that holds all data of `image` and its bases. Returns undefined if they cannot be read. */
export async function measureCopy(image: string): Promise<number | undefined> {
  const args = ['measure', '--force-share', '--output=json', '-f', 'qcow2', '-O', 'qcow2', image];
  const { failed, stdout } = await execa('qemu-img', args, { reject: false, timeout: limits.action_ms });
  return failed ? undefined : v.parse(v.object({ required: v.number() }), JSON.parse(stdout)).required;
}
