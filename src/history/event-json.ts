// An event in the JSON output of the commands. See docs/reference/json.md.
import type { HistoryEvent } from './events.js';
import type { HistorySummary } from './timeline.js';

export interface EventJson {
  readonly kind: HistoryEvent['kind'];
  readonly time_ms: number;
  readonly node: string;
  readonly cause: string;
  readonly from?: string | null;
  readonly gap_ms?: number;
  readonly end_ms?: number | null;
}

export function eventJson(event: HistoryEvent): EventJson {
  const { kind, time_ms, node, cause } = event;
  return {
    ...{ kind, time_ms, node, cause },
    ...('from' in event && { from: event.from }),
    ...(event.kind === 'failover' && { gap_ms: event.gap_ms }),
    ...(event.kind === 'unprotected' && { end_ms: event.end_ms ?? null }),
  };
}

type LastEvents = Record<'last_failover' | 'last_cold_boot' | 'last_backup', EventJson | null>;

/** The field `history` of `kemari status --json`. */
export function summaryJson(summary: HistorySummary | undefined): LastEvents {
  const json = (event: HistoryEvent | undefined): EventJson | null => (event ? eventJson(event) : null);
  return {
    last_failover: json(summary?.last_failover),
    last_cold_boot: json(summary?.last_cold_boot),
    last_backup: json(summary?.last_backup),
  };
}
