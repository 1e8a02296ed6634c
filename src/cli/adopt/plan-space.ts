// Checks that the copies of an adoption fit on the other nodes. Pure.
import { formatBytes } from '../../common/format-bytes.js';
import type { Place } from './report.js';

export interface Demand {
  readonly what: string;
  readonly node: string;
  readonly place: Place;
  readonly bytes: number;
}

/** Demands on one file system add up. */
export function whyNoSpace(demands: readonly Demand[]): string[] {
  const needed = new Map<string, number>();
  return demands.flatMap(({ what, node, place: { mount, free_bytes }, bytes }) => {
    const key = `${node} ${mount}`;
    const total = (needed.get(key) ?? 0) + bytes;
    needed.set(key, total);
    return total > (free_bytes ?? Infinity)
      ? `${what} does not fit on ${node}: free ${formatBytes(total)} in ${mount} there`
      : [];
  });
}
