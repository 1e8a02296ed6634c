// What the events of a VM tell its operator. Pure.
import type { EventOf, HistoryEvent } from './events.js';

/** The clocks of two nodes may differ by this much. An event that is further ahead was dated by a wrong clock. */
const FUTURE_MS = 3_600_000;

type Period = EventOf<'unprotected'>;

/**
 * Joins the periods without protection that overlap. A period whose node has failed ends with the next period of a
 * primary.
 * @param events the oldest first
 */
export function timelineOf(events: readonly HistoryEvent[]): HistoryEvent[] {
  const periods = events.filter((event) => event.kind === 'unprotected');
  const endOf = (period: Period): number => {
    const later = periods.slice(periods.indexOf(period) + 1).filter(({ role }) => role === 'primary');
    return Math.min(...[period, ...later].map(({ end_ms }) => end_ms ?? Infinity));
  };
  const joined = new Map<HistoryEvent, number>();
  let first: Period | undefined;
  for (const period of periods) {
    const end_ms = (first && joined.get(first)) ?? -Infinity;
    if (!first || period.time_ms > end_ms) first = period;
    joined.set(first, Math.max(first === period ? -Infinity : end_ms, endOf(period)));
  }
  return events.flatMap((event): HistoryEvent[] => {
    if (event.kind !== 'unprotected') return [event];
    const end_ms = joined.get(event);
    return end_ms === undefined ? [] : [{ ...event, end_ms: end_ms === Infinity ? undefined : end_ms }];
  });
}

export interface HistorySummary {
  readonly failovers: number;
  readonly cold_boots: number;
  readonly last_failover: EventOf<'failover'> | undefined;
  readonly last_cold_boot: EventOf<'cold-boot'> | undefined;
  readonly last_backup: EventOf<'backup'> | undefined;
  readonly backup_age_ms: number | undefined;
}

/** An event from the future is never the last one. It would hide all later ones until its time has come. */
export function summarizeHistory(events: readonly HistoryEvent[], now_ms: number): HistorySummary {
  const past = events.filter(({ time_ms }) => time_ms <= now_ms + FUTURE_MS);
  const last_backup = past.findLast((event) => event.kind === 'backup');
  return {
    failovers: events.findLast((event) => event.kind === 'failover')?.number ?? 0,
    cold_boots: events.findLast((event) => event.kind === 'cold-boot')?.number ?? 0,
    last_failover: past.findLast((event) => event.kind === 'failover'),
    last_cold_boot: past.findLast((event) => event.kind === 'cold-boot'),
    last_backup,
    backup_age_ms: last_backup && Math.max(now_ms - last_backup.time_ms, 0),
  };
}
