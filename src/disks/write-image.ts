// Writes the image of a backup to a guest disk with qemu-img.
import { existsSync } from 'node:fs';
import { rename, rm, writeFile } from 'node:fs/promises';
import { dirname } from 'node:path';
import { execa } from 'execa';
import * as v from 'valibot';
import { mkdirDurably, syncFolderOf, syncPath } from '../common/durable-file.js';
import { AgentError } from '../common/error.js';
import { limits } from '../common/limits.js';
import { checkDiskAccess } from '../config/disk-access.js';
import { creationArguments, locationOf } from '../config/disk-location.js';
import { checkSecrets } from '../config/secrets.js';
import { nameOfSource } from '../domain/disk-source.js';
import { imageArguments, infoArguments } from '../host/images.js';
import { imageFileOf } from './check-storage.js';
import type { NamedDisk } from './configured-vm.js';

/** qemu-img times the LUKS key derivation, and fails if the kernel has charged it no clock tick. */
const CALIBRATION_ERROR = 'Unable to get accurate CPU usage';
const CALIBRATION_RETRIES = 20;
const SECTOR_BYTES = 512;

export interface SourceImage {
  /** A `json:` name that states the format. */
  readonly source: string;
  readonly bytes: number;
}

/** `is_new` means that the disk's image was never written. */
export type TargetDisk = NamedDisk & { readonly is_new: boolean };

/** The path of an image file that does not exist yet. */
function missingFile(disk: NamedDisk): string | undefined {
  const file = imageFileOf(disk);
  return file === undefined || existsSync(file) ? undefined : file;
}

function failure(
  what: string,
  result: { readonly stderr: string; readonly shortMessage?: string | undefined },
) {
  return new AgentError('refused', `${what}: ${result.stderr === '' ? result.shortMessage : result.stderr}`);
}

/** @throws AgentError refused if the disk is unreachable or in use */
async function sizeOf(disk: NamedDisk): Promise<number> {
  const args = infoArguments(locationOf(disk));
  const result = await execa('qemu-img', args, { reject: false, timeout: limits.action_ms });
  if (result.failed)
    throw failure(
      `failed to open ${nameOfSource(disk.source)}; if the image is damaged, rename it and repeat the restore`,
      result,
    );
  return v.parse(v.object({ 'virtual-size': v.number() }), JSON.parse(result.stdout))['virtual-size'];
}

/** Changes nothing. @throws AgentError refused if the disk is unreachable, in use or smaller than `bytes` */
export async function checkTarget(disk: NamedDisk, bytes: number): Promise<void> {
  await checkSecrets([disk]);
  if (missingFile(disk) !== undefined) return;
  await checkDiskAccess([disk]);
  const [target, size] = [nameOfSource(disk.source), await sizeOf(disk)];
  if (size < bytes)
    throw new AgentError('refused', `${target} has ${size} bytes, but the backup needs ${bytes}: grow it`);
}

/**
 * Creates a missing image file as a blank disk. An interruption leaves no partial image.
 * @returns whether the file was missing
 * @throws AgentError refused
 */
export async function createMissingImage(disk: NamedDisk, bytes: number): Promise<boolean> {
  const path = missingFile(disk);
  if (path === undefined) return false;
  const temporary = `${path}.kemari-new`;
  await mkdirDurably(dirname(path), 0o755);
  await rm(temporary, { force: true });
  // qemu-img would make the file readable for all users.
  await writeFile(temporary, '', { flag: 'wx', mode: 0o600 });
  const args = [...creationArguments(disk), temporary, String(bytes)];
  const create = () => execa('qemu-img', args, { reject: false, timeout: limits.action_ms });
  let result = await create();
  for (let left = CALIBRATION_RETRIES; left > 0 && result.stderr.includes(CALIBRATION_ERROR); left--)
    result = await create();
  if (result.failed) throw failure(`failed to create ${path}`, result);
  await syncPath(temporary);
  await rename(temporary, path);
  await syncFolderOf(path);
  return true;
}

/** Writes each disk's `image` to it. @throws AgentError refused */
export async function writeImages(
  targets: readonly (TargetDisk & { readonly image: SourceImage })[],
  signal: AbortSignal,
  onProgress: (done_bytes: number, total_bytes: number) => void,
): Promise<void> {
  const total = targets.reduce((sum, { image }) => sum + image.bytes, 0);
  let done = 0;
  for (const { image, ...disk } of targets) {
    await writeImage(image, disk, signal, (share) => {
      onProgress(done + share * image.bytes, total);
    });
    done += image.bytes;
  }
}

/** Overwrites the whole disk in place. @throws AgentError refused */
export async function writeImage(
  image: SourceImage,
  disk: TargetDisk,
  signal: AbortSignal,
  onProgress: (share: number) => void,
): Promise<void> {
  const target = nameOfSource(disk.source);
  // The default cache mode of `convert` never flushes.
  const how = ['-p', '-n', '-t', 'none'];
  // A new image shows the data of its base, and a new LUKS payload decrypts to random data.
  const isZero = disk.is_new && !disk.backing && !(disk.encryption && disk.format === 'raw');
  if (isZero) how.push('--target-is-zero');
  // A disk that has grown since the backup must not keep its later data. qemu-img joins its sources in whole sectors.
  const size = (await sizeOf(disk)) - Math.ceil(image.bytes / SECTOR_BYTES) * SECTOR_BYTES;
  const zeros = { driver: 'raw', file: { driver: 'null-co', size, 'read-zeroes': true } };
  const sources = size > 0 ? [image.source, `json:${JSON.stringify(zeros)}`] : [image.source];
  const child = execa(
    'qemu-img',
    ['convert', ...how, ...sources, ...imageArguments(locationOf(disk), '-O')],
    {
      reject: false,
      stdin: 'ignore',
      buffer: { stdout: false },
      cancelSignal: signal,
    },
  );
  child.stdout.on('data', (chunk: Buffer) => {
    const percent = /\(([\d.]+)\/100%\)\s*$/.exec(chunk.toString())?.[1];
    if (percent !== undefined) onProgress(Number(percent) / 100);
  });
  const result = await child;
  if (signal.aborted) throw new AgentError('refused', 'cancelled');
  if (result.failed) throw failure(`failed to write ${target}`, result);
}
