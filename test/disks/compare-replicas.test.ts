import { expect, test } from 'vitest';
import { compareReplicas, type Extent } from '../../src/disks/compare-replicas.js';

const [BLOCK, MIB] = [4096, 2 ** 20];
/** Ends with a partial block. */
const BYTES = 3 * MIB + BLOCK + 512;

/** The contents of a 4 KiB block on the two nodes, after a number of checkpoints. */
type Disk = (block: number, time: number) => readonly [number, number];

function compare(disk: Disk, bytes = BYTES) {
  let time = 0;
  const side = (node: 0 | 1, extent: Extent, size: number) =>
    Array.from({ length: Math.ceil(extent.bytes / size) }, (_, index) => {
      const first = (extent.offset + index * size) / BLOCK;
      return Array.from({ length: size / BLOCK }, (_unused, at) => disk(first + at, time)[node]).join();
    });
  return compareReplicas(
    {
      digests: (extent, size) => Promise.resolve([side(0, extent, size), side(1, extent, size)]),
      settle: () => Promise.resolve(void (time += 1)),
      onProgress: () => undefined,
    },
    bytes,
    2 * MIB,
  );
}

test('a write that one node has not stored yet is no difference', async () => {
  const result = await compare((block, time) => [block === 7 ? 1 : 0, block === 7 && time > 0 ? 1 : 0]);
  expect(result).toEqual({ differing_bytes: 0, differences: [], busy_bytes: 0 });
});

test('a block that changes all the time is skipped, and does not hide damage next to it', async () => {
  const damaged = [8, 255, 256, 769];
  const result = await compare((block, time) =>
    block === 7 ? [time + 1, time] : [0, Number(damaged.includes(block))],
  );
  expect(result).toEqual({
    differing_bytes: 3 * BLOCK + 512,
    differences: [
      { offset: 8 * BLOCK, bytes: BLOCK },
      { offset: 255 * BLOCK, bytes: 2 * BLOCK },
      { offset: 769 * BLOCK, bytes: 512 },
    ],
    busy_bytes: BLOCK,
  });
});

test('all differences are counted, but the list is bounded', async () => {
  const result = await compare((block) => [0, block % 2], 2 * MIB);
  expect([result.differing_bytes, result.differences.length]).toEqual([MIB, 100]);
});
