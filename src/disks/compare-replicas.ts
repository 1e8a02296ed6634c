// Compares the two replicas of a disk while the guest writes to it.
//
// The nodes store an epoch at slightly different times, so a mismatch alone proves nothing. A block is equal if its
// digests match in any round. It differs if both digests stay the same while both nodes store further checkpoints.

export interface Extent {
  readonly offset: number;
  readonly bytes: number;
}

export interface Replicas {
  /** The digest of each block of the extent, on the two nodes. */
  digests(extent: Extent, block_bytes: number): Promise<readonly [readonly string[], readonly string[]]>;
  /** Returns once both nodes have stored every write that either had stored at the call. */
  settle(): Promise<void>;
  onProgress(done_bytes: number): void;
}

export interface Comparison {
  differing_bytes: number;
  /** The first differing extents. */
  differences: Extent[];
  /** Blocks that the guest rewrote during every round. */
  busy_bytes: number;
}

export const COARSE_BYTES = 1 << 20;
const FINE_BYTES = 4096;
/** A block differs after this many identical observations. Two could be a block that alternates between two values. */
const STABLE_ROUNDS = 3;
const ROUNDS_MAX = 8;
/** Limits the memory for mismatches that await their next round. */
const SUSPECTS_MAX = 256;
const DIFFERENCES_MAX = 100;

interface Observation {
  readonly digests: string;
  readonly rounds: number;
}

/** A coarse block, with the last observation of each undecided fine block in it, by offset. */
interface Suspect {
  readonly extent: Extent;
  readonly open: Map<number, Observation | undefined>;
}

function blocksOf({ offset, bytes }: Extent, block_bytes: number): Extent[] {
  return Array.from({ length: Math.ceil(bytes / block_bytes) }, (_, index) => ({
    offset: offset + index * block_bytes,
    bytes: Math.min(block_bytes, bytes - index * block_bytes),
  }));
}

/** @param step_bytes how much to read at once; a multiple of {@link COARSE_BYTES} */
export async function compareReplicas(
  replicas: Replicas,
  disk_bytes: number,
  step_bytes: number,
): Promise<Comparison> {
  const result: Comparison = { differing_bytes: 0, differences: [], busy_bytes: 0 };
  const suspects: Extent[] = [];
  for (let offset = 0; offset < disk_bytes; offset += step_bytes) {
    const step = { offset, bytes: Math.min(step_bytes, disk_bytes - offset) };
    const [ours, theirs] = await replicas.digests(step, COARSE_BYTES);
    suspects.push(...blocksOf(step, COARSE_BYTES).filter((_, index) => ours[index] !== theirs[index]));
    if (suspects.length >= SUSPECTS_MAX) await examine(replicas, suspects.splice(0), result);
    replicas.onProgress(offset + step.bytes);
  }
  await examine(replicas, suspects, result);
  return result;
}

async function examine(replicas: Replicas, extents: readonly Extent[], result: Comparison): Promise<void> {
  let suspects: Suspect[] = extents.map((extent) => ({
    extent,
    open: new Map(blocksOf(extent, FINE_BYTES).map(({ offset }) => [offset, undefined])),
  }));
  const differing: Extent[] = [];
  for (let round = 0; round < ROUNDS_MAX && suspects.length > 0; round += 1) {
    if (round > 0) await replicas.settle();
    for (const { extent, open } of suspects) {
      const [ours, theirs] = await replicas.digests(extent, FINE_BYTES);
      for (const [index, block] of blocksOf(extent, FINE_BYTES).entries()) {
        if (!open.has(block.offset)) continue;
        const digests = `${ours[index]} ${theirs[index]}`;
        const last = open.get(block.offset);
        const rounds = last?.digests === digests ? last.rounds + 1 : 1;
        open.delete(block.offset);
        if (ours[index] === theirs[index]) continue;
        if (rounds === STABLE_ROUNDS) differing.push(block);
        else if (round === ROUNDS_MAX - 1) result.busy_bytes += block.bytes;
        else open.set(block.offset, { digests, rounds });
      }
    }
    suspects = suspects.filter(({ open }) => open.size > 0);
  }
  for (const block of differing.sort((one, other) => one.offset - other.offset)) addDifference(result, block);
}

function addDifference(result: Comparison, block: Extent): void {
  const { differences } = result;
  const last = differences.at(-1);
  result.differing_bytes += block.bytes;
  if (last && last.offset + last.bytes === block.offset)
    differences.splice(-1, 1, { offset: last.offset, bytes: last.bytes + block.bytes });
  else if (differences.length < DIFFERENCES_MAX) differences.push(block);
}
