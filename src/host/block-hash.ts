import { createHash } from 'node:crypto';

export const BLOCK_BYTES = 64 << 10;
const ZEROES = Buffer.alloc(BLOCK_BYTES);

/**
 * The SHA-256 of all 64 KiB blocks that are not zero, each preceded by its offset as a big-endian 64-bit number. It does not
 * depend on which zeroes are holes, so the caller may skip those.
 */
export class BlockHash {
  readonly #hash = createHash('sha256');
  readonly #prefix = Buffer.alloc(8);

  /** Adds the data at `offset`, which is a multiple of the block size. Offsets must ascend. */
  add(offset: number, data: Buffer): void {
    for (let at = 0; at < data.length; at += BLOCK_BYTES) {
      const block = data.subarray(at, at + BLOCK_BYTES);
      if (block.equals(ZEROES.subarray(0, block.length))) continue;
      this.#prefix.writeBigUInt64BE(BigInt(offset + at));
      this.#hash.update(this.#prefix).update(block);
    }
  }

  digest(): string {
    return this.#hash.digest('hex');
  }
}
