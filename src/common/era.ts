// Generations form eras. A forced boot starts a new era, so disks of different eras may have diverged. The era is part
// of the generation number. It therefore reaches every replica, and outranks all that an absent node may have counted.

const ERA_GENERATIONS = 1_000_000;
/** Node attributes and the fencing constraint have 15 digits for a generation. */
const ERA_MAX = 999_999_999;
/** A clock that gives a later era is ignored, to leave room for further eras. */
const CLOCK_ERA_MAX = 900_000_000;
/** If the clock gives no later era, it selects one of this many. */
const ERA_SPREAD = 10_000;
const CLOCK_ORIGIN_MS = Date.UTC(2020, 0);

export interface GenerationRange {
  readonly first: number;
  readonly last: number;
}

export const ALL_GENERATIONS: GenerationRange = { first: 0, last: Number.MAX_SAFE_INTEGER };

/** No primary has generation 0. */
export const NO_GENERATIONS: GenerationRange = { first: 0, last: 0 };

export function eraOf(generation: number): number {
  return Math.floor(generation / ERA_GENERATIONS);
}

/** The generations in the era of `generation`. */
export function eraAround(generation: number): GenerationRange {
  const first = eraOf(generation) * ERA_GENERATIONS;
  return { first, last: first + ERA_GENERATIONS - 1 };
}

/**
 * The first generation of a new era. The clock only gives different eras to two nodes that are forced without knowledge
 * of each other. Their order decides nothing; see `overlooksEra`. Pure.
 * @returns undefined if no era is left
 */
export function startEra(newest: number, now_ms: number): number | undefined {
  const byClock = Math.floor((now_ms - CLOCK_ORIGIN_MS) / 1000);
  const least = eraOf(newest) + 1;
  if (least > ERA_MAX) return undefined;
  const isClockUsable = byClock >= least && byClock <= CLOCK_ERA_MAX;
  const era = isClockUsable ? byClock : least + (Math.floor(Math.abs(now_ms)) % ERA_SPREAD);
  return Math.min(era, ERA_MAX) * ERA_GENERATIONS;
}
