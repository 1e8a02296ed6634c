// Derives what clients saw from the log of a request counter. Pure.

/** Both are Unix times. */
export interface Period {
  readonly from_ms: number;
  readonly to_ms: number;
}

/**
 * @param log one line for each reply, with the Unix time in seconds and the counter
 * @returns the request rate, and the longest time without a reply. A stall that overlaps the period counts whole.
 */
export function serviceDuring(
  log: string,
  { from_ms, to_ms }: Period,
): { readonly per_second: number; readonly stall_ms: number } {
  const all = [...log.matchAll(/^([\d.]+) (\d+)$/gm)].map(([, time, count]) => ({
    at_ms: Number(time) * 1000,
    count: Number(count),
  }));
  const start = all.findLastIndex(({ at_ms }) => at_ms <= from_ms);
  const end = all.findIndex(({ at_ms }) => at_ms >= to_ms);
  const [first, last] = [all[start], all[end]];
  if (!first || !last) throw new Error('the Redis client did not run for the whole period');
  const gaps_ms = all
    .slice(start + 1, end + 1)
    .map(({ at_ms }, index) => at_ms - (all[start + index]?.at_ms ?? NaN));
  return {
    per_second: ((last.count - first.count) * 1000) / (last.at_ms - first.at_ms),
    stall_ms: Math.max(...gaps_ms),
  };
}
