import { expect, test } from 'vitest';
import { oldestWithin, parseMinutes } from './rotation.js';
import { longSuites } from './select.js';
import { stagesOf } from './stages.js';

const WORKS = longSuites(['engine', 'models', 'ceph', 'power']).map((suite) => ({
  suite,
  stages: stagesOf(suite),
}));
const pass = (minutes: number, day: number) => ({
  duration_s: minutes * 60,
  commit: 'abc1234',
  time: `2026-01-0${day}T00:00:00.000Z`,
});
const PASSES = { engine: pass(30, 2), models: pass(10, 3), ceph: pass(5, 1) };

// The suite power has never passed.
test.for<[number, string[]]>([
  [60, ['power', 'ceph', 'engine', 'models']],
  [50, ['power', 'ceph', 'engine']],
  [49, ['power', 'ceph', 'models']],
  [5, ['ceph']],
])('%i minutes hold %j', ([minutes, names]) => {
  expect(oldestWithin(minutes, WORKS, PASSES).map(({ suite }) => suite.name)).toEqual(names);
});

test('too short a time is refused with the shortest that works', () => {
  expect(() => oldestWithin(4, WORKS, PASSES)).toThrow('no suite fits into 4 min; use "--oldest 5" or more');
});

test.for(['--oldest 90', '--oldest=90'])('%s gives 90 minutes', (line) => {
  expect(parseMinutes(line.split(' '))).toBe(90);
});

test.for(['--oldest', '--oldest 0', '--oldest 1h', '--oldest -5', '--oldest 60 xen', '--all --oldest 60'])(
  '%s is refused',
  (line) => {
    expect(() => parseMinutes(line.split(' '))).toThrow('as in "--oldest 60"');
  },
);
