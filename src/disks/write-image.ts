// Writes the image of a backup to a guest disk with qemu-img.
import { existsSync } from 'node:fs';
import { mkdir, writeFile } from 'node:fs/promises';
import { dirname } from 'node:path';
import { execa } from 'execa';
import * as v from 'valibot';
import { AgentError } from '../common/error.js';
import { limits } from '../common/limits.js';
import { isDevice } from '../config/nvram.js';
import { nameOfSource } from '../domain/disk-source.js';
import type { NamedDisk } from './configured-vm.js';

/** The path of an image file that does not exist yet. */
function missingFile({ source }: NamedDisk): string | undefined {
  const isMissing = source.kind === 'local' && !isDevice(source.path) && !existsSync(source.path);
  return isMissing ? source.path : undefined;
}

function failure(
  what: string,
  result: { readonly stderr: string; readonly shortMessage?: string | undefined },
) {
  return new AgentError('refused', `${what}: ${result.stderr === '' ? result.shortMessage : result.stderr}`);
}

/** Changes nothing. @throws AgentError refused if the disk is unreachable, in use or smaller than `bytes` */
export async function checkTarget(disk: NamedDisk, bytes: number): Promise<void> {
  if (missingFile(disk) !== undefined) return;
  const target = nameOfSource(disk.source);
  const args = ['info', '--output=json', '-f', disk.format, target];
  const result = await execa('qemu-img', args, { reject: false, timeout: limits.action_ms });
  if (result.failed) throw failure(`failed to open ${target}; delete a damaged image to recreate it`, result);
  const size = v.parse(v.object({ 'virtual-size': v.number() }), JSON.parse(result.stdout))['virtual-size'];
  if (size < bytes)
    throw new AgentError('refused', `${target} has ${size} bytes, but the backup needs ${bytes}: grow it`);
}

/** Overwrites the disk in place, or creates a missing image file. @throws AgentError refused */
export async function writeImage(
  image: string,
  disk: NamedDisk,
  signal: AbortSignal,
  onProgress: (share: number) => void,
): Promise<void> {
  const [target, created] = [nameOfSource(disk.source), missingFile(disk)];
  if (created !== undefined) {
    await mkdir(dirname(created), { recursive: true, mode: 0o755 });
    // qemu-img would make the file readable for all users.
    await writeFile(created, '', { flag: 'wx', mode: 0o600, flush: true });
  }
  // The default cache mode of `convert` never flushes.
  const how = ['-p', '-t', 'none', '-f', 'raw', '-O', disk.format, ...(created === undefined ? ['-n'] : [])];
  const child = execa('qemu-img', ['convert', ...how, image, target], {
    reject: false,
    stdin: 'ignore',
    buffer: { stdout: false },
    cancelSignal: signal,
  });
  child.stdout.on('data', (chunk: Buffer) => {
    const percent = /\(([\d.]+)\/100%\)\s*$/.exec(chunk.toString())?.[1];
    if (percent !== undefined) onProgress(Number(percent) / 100);
  });
  const result = await child;
  if (signal.aborted) throw new AgentError('refused', 'cancelled');
  if (result.failed) throw failure(`failed to write ${target}`, result);
}
