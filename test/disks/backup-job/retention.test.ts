import fc from 'fast-check';
import { expect, test } from 'vitest';
import {
  DAY_MS,
  expiredChains,
  planNextBackup,
  type ListedBackup,
} from '../../../src/disks/backup-job/retention.js';

const YEARS = 3 * 365;
const range = (first: number, last: number, step = 1) =>
  Array.from({ length: Math.floor((last - first) / step) + 1 }, (_, at) => first + at * step);

function backup(directory: string, day: number, more: Partial<ListedBackup> = {}): ListedBackup {
  const usual = { base: undefined, sequence: undefined, is_own: true, is_restorable: true };
  return { ...usual, directory, time_ms: day * DAY_MS, ...more };
}

/** Runs the job once. Each backup is named by its sequence number. */
function afterRun(before: readonly ListedBackup[], day: number, keep_days: number): ListedBackup[] {
  const next = planNextBackup(before, day * DAY_MS, keep_days);
  const all = [...before, backup(String(next.sequence), day, next)];
  const deleted = expiredChains(all, day * DAY_MS, keep_days).flat();
  return all.filter(({ directory }) => !deleted.includes(directory));
}

function afterRuns(days: readonly number[], keep_days: number, before: ListedBackup[] = []): ListedBackup[] {
  return days.reduce((backups, day) => afterRun(backups, day, keep_days), before);
}

const numbers = (backups: readonly ListedBackup[]) => backups.map(({ directory }) => Number(directory));

test.for([
  [Infinity, [1, 8, 15]],
  [30, [1, 8, 15]],
  [3, [10, 13]],
  [1, [14, 15]],
] as const)('after 15 nights that keep %d days, the chains begin with %j', ([keep_days, expected]) => {
  const full = afterRuns(range(1, 15), keep_days).filter(({ base }) => base === undefined);
  expect(numbers(full)).toEqual(expected);
});

test.for<[string, number[], number, number[]]>([
  ['the last night of a chain', range(1, 21), 14, range(1, 21)],
  ['the night after it', range(1, 22), 14, range(8, 22)],
  ['a weekly job', range(1, 70, 7), 30, range(6, 10)],
  ['a step forward', [...range(1, 20), YEARS], 14, range(1, 21)],
  ['a step forward after one backup', [1, YEARS], 1, [1, 2]],
  ['two weeks after a step forward', [...range(1, 20), ...range(YEARS, YEARS + 14)], 14, range(21, 35)],
  ['a step backward', [...range(YEARS, YEARS + 19), 1], 14, range(1, 21)],
  ['two weeks after a step backward', [...range(YEARS, YEARS + 19), ...range(1, 16)], 14, range(21, 36)],
  ['one night far ahead', [1, 2, YEARS, ...range(4, 19)], 14, range(4, 19)],
  ['one night far behind', [...range(1, 20), -YEARS, 22], 14, range(1, 22)],
])('%s leaves the expected backups', ([, days, keep_days, expected]) => {
  expect(numbers(afterRuns(days, keep_days))).toEqual(expected);
});

test('damaged backups are no base, and do not replace older ones', () => {
  const damaged = afterRuns(range(1, 14), 7).map((one) => ({
    ...one,
    is_restorable: one.time_ms < 8 * DAY_MS,
  }));
  expect(planNextBackup(damaged.slice(0, 9), 10 * DAY_MS, 7).base).toBeUndefined();
  expect(numbers(afterRuns(range(15, 21), 7, damaged))).toEqual(range(1, 21));
  expect(numbers(afterRuns(range(15, 22), 7, damaged))).toEqual(range(15, 22));
});

test('backups without a sequence number are continued, and expire by their time', () => {
  const old = [backup('b', 2, { base: 'a' }), backup('a', 1)];
  expect(planNextBackup(old, 3 * DAY_MS, 14)).toEqual({ sequence: 1, base: 'b' });
  const recent = backup('recent', 29.5);
  const names = afterRun([...afterRuns(range(3, 29), 7, old), recent], 30, 7).map(
    ({ directory }) => directory,
  );
  expect(names).toContain('recent');
  expect(names).not.toContain('a');
});

test('each backup is deleted before its base, and none that a foreign backup needs', () => {
  const later = range(10, 20).map((day) => backup(`later ${day}`, day, { is_own: true, sequence: day }));
  const chain = [backup('a', 3), backup('b', 2, { base: 'a' }), backup('c', 1, { base: 'b' })];
  const expired = (...more: ListedBackup[]) => expiredChains([...chain, ...later, ...more], 20 * DAY_MS, 10);
  expect(expired(backup('foreign', 0, { is_own: false }))).toEqual([['c', 'b', 'a']]);
  expect(expired(backup('foreign', 0, { is_own: false, base: 'a' }))).toEqual([]);
  expect(expired(backup('young', 19, { base: 'a' }))).toEqual([]);
});

test('whatever the clock does, the last two backups, their bases and all young ones remain', () => {
  const step = fc.oneof(fc.constant(1), fc.integer({ min: -3, max: 9 }), fc.constantFrom(YEARS, -YEARS));
  fc.assert(
    fc.property(
      fc.array(step, { maxLength: 60, size: 'max' }),
      fc.integer({ min: 1, max: 20 }),
      (steps, keep_days) => {
        let backups: ListedBackup[] = [];
        let day = 0;
        for (const [at, days] of steps.entries()) {
          day += days;
          const young = backups.filter(({ time_ms }) => Math.abs(time_ms / DAY_MS - day) <= keep_days);
          backups = afterRun(backups, day, keep_days);
          const bases = backups.flatMap(({ base }) => (base === undefined ? [] : [Number(base)]));
          const needed = [Math.max(at, 1), at + 1, ...bases, ...numbers(young)];
          expect(numbers(backups)).toEqual(expect.arrayContaining(needed));
        }
      },
    ),
  );
});
