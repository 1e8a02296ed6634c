// The checksum of an image file. It does not depend on which zeroes are holes, so it survives any copy of the backup.
import { createHash } from 'node:crypto';
import { AgentError } from '../common/error.js';
import { BLOCK_BYTES, BlockHash } from '../host/block-hash.js';
import { dataExtents } from '../host/images.js';
import type { BackupFile } from './backup-file.js';

const READ_BYTES = 4 << 20;

/**
 * Computes the {@link BlockHash} of the image. Skips the holes.
 * @param onProgress receives the offset that has been reached
 * @throws AgentError refused if `signal` is aborted
 */
export async function imageChecksum(
  { handle, bytes, descriptor_path }: BackupFile,
  signal: AbortSignal,
  onProgress: (offset: number) => void,
): Promise<string> {
  const [hash, buffer] = [new BlockHash(), Buffer.alloc(READ_BYTES)];
  let offset = 0;
  for await (const { start, length } of dataExtents(descriptor_path)) {
    offset = Math.max(offset, start - (start % BLOCK_BYTES));
    const end = Math.min(Math.ceil((start + length) / BLOCK_BYTES) * BLOCK_BYTES, bytes);
    while (offset < end) {
      if (signal.aborted) throw new AgentError('refused', 'cancelled');
      const wanted = Math.min(end - offset, READ_BYTES);
      for (let filled = 0; filled < wanted;) {
        const { bytesRead } = await handle.read(buffer, filled, wanted - filled, offset + filled);
        if (bytesRead === 0) throw new Error('the file has shrunk');
        filled += bytesRead;
      }
      hash.add(offset, buffer.subarray(0, wanted));
      offset += wanted;
      onProgress(offset);
    }
  }
  return hash.digest();
}

/** The checksum of a small file. */
export function sha256(contents: Uint8Array): string {
  return createHash('sha256').update(contents).digest('hex');
}
