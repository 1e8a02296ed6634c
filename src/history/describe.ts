// The words for an event. Pure.
import type { HistoryEvent } from './events.js';

const UNITS = [
  ['d', 86_400_000],
  ['h', 3_600_000],
  ['min', 60_000],
] as const;

/** For example `3.4 s`, `75 s` or `26 h`. */
export function formatDuration(duration_ms: number): string {
  const [unit, unit_ms] = UNITS.find(([, size_ms]) => duration_ms >= 2 * size_ms) ?? ['s', 1000];
  return `${(Math.max(duration_ms, 0) / unit_ms).toFixed(duration_ms < 10_000 ? 1 : 0)} ${unit}`;
}

export function kindOf({ kind }: HistoryEvent): string {
  return kind.replace('-', ' ');
}

/** The nodes, the result and the cause. The text may contain control characters. */
export function detailsOf(event: HistoryEvent): string {
  const { node, cause } = event;
  switch (event.kind) {
    case 'failover':
      return `${route(event)}, gap ${formatDuration(event.gap_ms)}: ${cause}`;
    case 'move':
      return `${route(event)}: ${cause}`;
    case 'cold-boot':
      return `on ${node}, the guest lost its memory: ${cause}`;
    case 'unprotected': {
      const { time_ms, end_ms } = event;
      return `on ${node}, ${end_ms === undefined ? 'until now' : `for ${formatDuration(end_ms - time_ms)}`}: ${cause}`;
    }
    case 'backup':
    case 'restore':
      return `on ${node}: ${cause}`;
  }
}

function route({ from, node }: { readonly from: string | null; readonly node: string }): string {
  return from === null ? `to ${node}` : `from ${from} to ${node}`;
}
