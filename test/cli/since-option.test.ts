import { expect, test } from 'vitest';
import { parseSince } from '../../src/cli/since-option.js';

const NOW = new Date(2027, 0, 31, 15, 30).getTime();

test.for<[string, number]>([
  ['12h', NOW - 12 * 3_600_000],
  [' 2 Days ago ', NOW - 48 * 3_600_000],
  ['-1.5h', NOW - 5_400_000],
  ['90min', NOW - 5_400_000],
  ['today', new Date(2027, 0, 31).getTime()],
  ['yesterday', new Date(2027, 0, 30).getTime()],
  ['2027-01-02', new Date(2027, 0, 2).getTime()],
  ['2027-01-02 18:00', new Date(2027, 0, 2, 18).getTime()],
  ['2027-01-02 03:04:05Z', Date.UTC(2027, 0, 2, 3, 4, 5)],
  ['2027-01-02T03:04:05.250+01:00', Date.UTC(2027, 0, 2, 2, 4, 5, 250)],
  ['2027-01-02 03:04 UTC', Date.UTC(2027, 0, 2, 3, 4)],
])('--since %j', ([given, expected]) => {
  expect(parseSince(given, NOW)).toBe(expected);
});

test.for(['', '12', '3 months', '01/02/2027', '2027-02-30', '2027-01-02 25:00'])(
  '--since %j is refused',
  (given) => {
    expect(() => parseSince(given, NOW)).toThrow(/invalid --since .*such as 12h/);
  },
);
