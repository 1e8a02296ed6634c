// Reads the small file behind a device store.
import { createHash } from 'node:crypto';
import { createReadStream } from 'node:fs';
import { stat } from 'node:fs/promises';
import { buffer } from 'node:stream/consumers';
import { AgentError, systemCodeOf } from '../common/error.js';
import type { StoreName, StoreSummary } from '../common/store-summary.js';

/** Twice QEMU's limit for flash chips, which leaves room for qcow2 metadata. */
const IMAGE_MAX_BYTES = 16 << 20;

const UNUSABLE: Record<StoreName, string> = {
  nvram: 'is not a flash image of at most 16 MiB: correct <nvram>',
  tpm: 'is not a TPM state file: move it away',
};

/** @returns undefined if the file does not exist */
export async function readImage(name: StoreName, path: string): Promise<Buffer | undefined> {
  const found = await stat(path).catch((error: unknown) => {
    if (systemCodeOf(error) !== 'ENOENT') throw error;
  });
  if (!found) return undefined;
  if (!(found.isFile() || found.isBlockDevice()) || found.size > IMAGE_MAX_BYTES)
    throw new AgentError('missing-requirement', `${path} ${UNUSABLE[name]}`);
  return await buffer(createReadStream(path, { end: IMAGE_MAX_BYTES }));
}

/** Empty, zeroed or erased. */
export function isBlank(data: Buffer): boolean {
  return data.every((byte) => byte === 0 || byte === 0xff);
}

export function digestOf(data: Buffer): string {
  return createHash('sha256').update(data).digest('hex').slice(0, 16);
}

export function summaryOf(data: Buffer, contents: StoreSummary['contents']): StoreSummary {
  return { contents, digest: digestOf(data) };
}
