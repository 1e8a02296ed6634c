// The checksum of a raw image. It does not depend on which zeroes are holes, so it survives any copy of the backup.
import { createHash } from 'node:crypto';
import { AgentError } from '../common/error.js';
import { dataExtents } from '../host/images.js';
import type { BackupFile } from './backup-file.js';

const BLOCK_BYTES = 64 << 10;
const READ_BYTES = 4 << 20;
const ZEROES = Buffer.alloc(BLOCK_BYTES);

/**
 * Computes the SHA-256 of all 64 KiB blocks that are not zero, each preceded by its offset as a big-endian 64-bit number.
 * Skips the holes.
 * @param onProgress receives the offset that has been reached
 * @throws AgentError refused if `signal` is aborted
 */
export async function imageChecksum(
  { handle, bytes, descriptor_path }: BackupFile,
  signal: AbortSignal,
  onProgress: (offset: number) => void,
): Promise<string> {
  const [hash, buffer, prefix] = [createHash('sha256'), Buffer.alloc(READ_BYTES), Buffer.alloc(8)];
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
      for (let at = 0; at < wanted; at += BLOCK_BYTES) {
        const block = buffer.subarray(at, Math.min(at + BLOCK_BYTES, wanted));
        if (block.equals(ZEROES.subarray(0, block.length))) continue;
        prefix.writeBigUInt64BE(BigInt(offset + at));
        hash.update(prefix).update(block);
      }
      offset += wanted;
      onProgress(offset);
    }
  }
  return hash.digest('hex');
}

/** The checksum of a small file. */
export function sha256(contents: Uint8Array): string {
  return createHash('sha256').update(contents).digest('hex');
}
