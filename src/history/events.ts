// The events of one VM. Every node has a copy of them, and the copies merge in any order. Pure.
import * as v from 'valibot';

/** The record keeps this many events of each kind, so that frequent ones do not displace a failover. */
export const EVENTS_PER_KIND = 50;
export const CAUSE_CHARACTERS = 300;

/** In Unix milliseconds, up to the year 9999. */
const time = v.pipe(v.number(), v.integer(), v.minValue(0), v.maxValue(253_402_300_799_999));
const count = v.pipe(v.number(), v.safeInteger(), v.minValue(0));
const name = v.pipe(v.string(), v.maxLength(255));
const common = {
  time_ms: time,
  /** The node that has recorded the event. */
  node: name,
  cause: v.pipe(v.string(), v.maxLength(CAUSE_CHARACTERS)),
};
/** The position among all events of its kind, including those that the record no longer has. */
const number = v.optional(count, 1);
/** The node that the guest has left. */
const from = v.nullable(name);

export const historyEvent = v.variant('kind', [
  /** `gap_ms` runs from the last message of the old primary until the guest resumed. */
  v.object({ ...common, kind: v.literal('failover'), from, gap_ms: count, number }),
  v.object({ ...common, kind: v.literal('move'), from }),
  v.object({ ...common, kind: v.literal('cold-boot'), number }),
  v.object({
    ...common,
    kind: v.literal('unprotected'),
    /** A secondary records the time for which it cannot take over. */
    role: v.picklist(['primary', 'secondary']),
    /** Present if the period has begun with this event on the same node. */
    after: v.optional(v.picklist(['failover', 'move', 'cold-boot'])),
    /** Missing while the period lasts, and if its node has failed. */
    end_ms: v.optional(time),
  }),
  v.object({ ...common, kind: v.literal('backup') }),
  v.object({ ...common, kind: v.literal('restore') }),
]);
export type HistoryEvent = v.InferOutput<typeof historyEvent>;
export type EventOf<Kind extends HistoryEvent['kind']> = Extract<HistoryEvent, { kind: Kind }>;

/** A guest starts before its period without protection does. */
const KINDS: readonly HistoryEvent['kind'][] = [
  'restore',
  'cold-boot',
  'failover',
  'move',
  'unprotected',
  'backup',
];

/** Zero for two copies of one event. */
function compare(one: HistoryEvent, other: HistoryEvent): number {
  const byNode = Number(one.node > other.node) - Number(one.node < other.node);
  return one.time_ms - other.time_ms || KINDS.indexOf(one.kind) - KINDS.indexOf(other.kind) || byNode;
}

/** Two copies of an event can differ only in this value. The greater one is the later. */
function revision(event: HistoryEvent): number {
  if (event.kind === 'unprotected') return event.end_ms ?? -1;
  return 'number' in event ? event.number : 0;
}

/** Returns the newest events of all copies, the oldest first. */
export function mergeEvents(
  copies: readonly (readonly HistoryEvent[])[],
  perKind = EVENTS_PER_KIND,
): HistoryEvent[] {
  const all = copies.flat().sort((one, other) => compare(one, other) || revision(other) - revision(one));
  const distinct = all.filter((event, at) => at === 0 || compare(all[at - 1] ?? event, event) !== 0);
  const ofKind = (kind: HistoryEvent['kind']): HistoryEvent[] =>
    numbered(distinct.filter((event) => event.kind === kind)).slice(-perKind);
  return KINDS.flatMap(ofKind).sort(compare);
}

/** Gives each event a greater number than the one before it. No merge therefore lowers the count. */
function numbered(events: readonly HistoryEvent[]): HistoryEvent[] {
  let last = 0;
  return events.map((event) => {
    if (!('number' in event)) return event;
    last = Math.max(last + 1, event.number);
    return { ...event, number: last };
  });
}
