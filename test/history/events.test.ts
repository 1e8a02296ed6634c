import fc from 'fast-check';
import { expect, test } from 'vitest';
import { EVENTS_PER_KIND, mergeEvents, type HistoryEvent } from '../../src/history/events.js';
import { summarizeHistory, timelineOf } from '../../src/history/timeline.js';
import { backup, failover, period } from './samples.js';

const time = fc.integer({ min: 0, max: 40 });
const node = fc.constantFrom('n1', 'n2');
const events = fc.array(
  fc.oneof(
    fc.tuple(time, node).map((given) => failover(...given)),
    fc.tuple(time, node).map((given) => backup(...given)),
    fc.tuple(time, fc.boolean()).map(([at, isOver]) => period(at, isOver ? at + 1 : undefined)),
  ),
  { maxLength: 30 },
);
const failovers = (list: HistoryEvent[]) => summarizeHistory(list, Infinity).failovers;

test('two nodes that exchange their records agree, and a further exchange changes nothing', () => {
  fc.assert(
    fc.property(events, events, (first, second) => {
      const [one, other] = [mergeEvents([first], 5), mergeEvents([second], 5)];
      const merged = mergeEvents([one, other], 5);
      expect(mergeEvents([other, one], 5)).toEqual(merged);
      expect(mergeEvents([merged, merged], 5)).toEqual(merged);
      expect(mergeEvents([merged, one], 5)).toEqual(merged);
      expect(failovers(merged)).toBeGreaterThanOrEqual(Math.max(failovers(one), failovers(other)));
    }),
  );
});

test('the record is bounded, counts what it has dropped, and keeps a failover among many backups', () => {
  let record: HistoryEvent[] = [];
  for (let at = 0; at < 120; at += 1) record = mergeEvents([record, [failover(at)]]);
  for (let at = 200; at < 700; at += 1) record = mergeEvents([record, [backup(at)]]);
  expect(record).toHaveLength(2 * EVENTS_PER_KIND);
  expect(summarizeHistory(record, 1000)).toMatchObject({
    failovers: 120,
    last_failover: { time_ms: 119 },
    backup_age_ms: 301,
  });
});

test('the end of a period replaces its open copy', () => {
  expect(mergeEvents([[period(1)], [period(1, 5)], [period(1)]])).toEqual([period(1, 5)]);
});

test('a backup from a wrong clock does not hide the age of the last real one', () => {
  const year_ms = 365 * 86_400_000;
  expect(summarizeHistory([backup(1000), backup(year_ms)], 5000).backup_age_ms).toBe(4000);
});

test.for<[string, HistoryEvent[], [number, number | undefined][]]>([
  [
    'separate periods',
    [period(1, 2), period(5, 6)],
    [
      [1, 2],
      [5, 6],
    ],
  ],
  [
    'a period that lasts',
    [period(1, 2), period(5)],
    [
      [1, 2],
      [5, undefined],
    ],
  ],
  [
    'a period whose node has failed',
    [period(1), period(5, 9, 'n2'), period(20, 21)],
    [
      [1, 9],
      [20, 21],
    ],
  ],
  ['a node that ends its old period late', [period(1, 99), period(5, 9, 'n2')], [[1, 9]]],
  ['a secondary that is unready after the sync', [period(1, 5), period(4, 30, 'n2', 'secondary')], [[1, 30]]],
  ['a secondary within a period that lasts', [period(1), period(4, 6, 'n2', 'secondary')], [[1, undefined]]],
])('the timeline of %s', ([, given, expected]) => {
  const periods = timelineOf(given).filter((event) => event.kind === 'unprotected');
  expect(periods.map(({ time_ms, end_ms }) => [time_ms, end_ms])).toEqual(expected);
});
