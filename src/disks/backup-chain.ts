// The images that make up one disk of a backup: any number of qcow2 overlays on one raw image.
import { realpath } from 'node:fs/promises';
import { resolve } from 'node:path';
import { AgentError, messageOf } from '../common/error.js';
import { openBackupFile, type BackupFile } from './backup-file.js';
import { imageOf, readManifest, type DiskEntry, type Manifest } from './manifest.js';

/** Bounds the time of a restore. QEMU also joins the relative names of a chain into one path of at most 4096 bytes. */
export const CHAIN_IMAGES_MAX = 64;

export interface ChainImage {
  readonly file: BackupFile;
  readonly entry: DiskEntry;
}

/** Newest first. Only the last image is raw. */
export type Chain = readonly [ChainImage, ...ChainImage[]];

const refusal = (message: string) => new AgentError('refused', message);

/** Opens the images of a disk and checks that they belong together. The caller must close them. @throws AgentError refused */
export async function openChain(directory: string, manifest: Manifest, entry: DiskEntry): Promise<Chain> {
  const chain: [ChainImage, ...ChainImage[]] = [await openImage(directory, entry)];
  try {
    for (let link = { directory, manifest, entry }; link.entry.overlay;) {
      if (chain.length === CHAIN_IMAGES_MAX)
        throw refusal(`${chain[0].file.path} needs more than ${CHAIN_IMAGES_MAX} images: use another backup`);
      link = await baseOf(link);
      chain.push(await openImage(link.directory, link.entry));
    }
    return chain;
  } catch (error) {
    await closeChain(chain);
    throw error;
  }
}

export async function closeChain(chain: Chain): Promise<void> {
  await Promise.all(chain.map(({ file }) => file.handle.close()));
}

/** The QEMU block options of the open files. QEMU then ignores the backing file names in their headers. */
export function blockOptionsOf(chain: Chain): object {
  const optionsOf = (backing: object | undefined, { file }: ChainImage) => ({
    driver: backing ? 'qcow2' : 'raw',
    file: { driver: 'file', filename: file.descriptor_path, locking: 'off' },
    backing,
  });
  return chain.reduceRight<object | undefined>(optionsOf, undefined) ?? {};
}

interface Link {
  readonly directory: string;
  readonly manifest: Manifest;
  readonly entry: DiskEntry;
}

async function baseOf({ directory, manifest, entry }: Link): Promise<Link> {
  // QEMU also resolves `..` after symbolic links.
  const base = resolve(await realpath(directory), manifest.base ?? '.');
  const found = await readManifest(base).catch((error: unknown) => {
    throw refusal(`${messageOf(error)}; ${directory} needs that backup: put it back, or use another backup`);
  });
  const below = found.disks.find(({ id }) => id !== undefined && id === entry.overlay?.base_id);
  if (below) return { directory: base, manifest: found, entry: below };
  throw refusal(
    `${base} is not the backup that ${directory} is based on: put the original back, or use another backup`,
  );
}

async function openImage(directory: string, entry: DiskEntry): Promise<ChainImage> {
  const path = imageOf(directory, entry);
  const file = await openBackupFile(path);
  if (!file) throw refusal(`${path} is missing: use another backup`);
  try {
    const bytes = entry.overlay?.file_bytes ?? entry.bytes;
    if (file.bytes !== bytes)
      throw refusal(`${path} has ${file.bytes} bytes instead of ${bytes}: use another backup`);
    if (entry.overlay && !(await isPlainOverlay(file, entry.bytes)))
      throw refusal(`${path} has an unexpected qcow2 header: use another backup`);
    return { file, entry };
  } catch (error) {
    await file.handle.close();
    throw error;
  }
}

/** An incompatible feature, such as an external data file, could put any file of the host on the guest's disk. */
async function isPlainOverlay({ handle }: BackupFile, bytes: number): Promise<boolean> {
  const { buffer: header } = await handle.read(Buffer.alloc(80), { position: 0 });
  const [size, incompatibleFeatures] = [header.readBigUInt64BE(24), header.readBigUInt64BE(72)];
  const isVersion3 = header.toString('latin1', 0, 8) === 'QFI\xfb\0\0\0\x03';
  return isVersion3 && size === BigInt(bytes) && incompatibleFeatures === 0n;
}
